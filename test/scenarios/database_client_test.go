//go:build lab && database

package scenarios

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// databaseServer has the address that test/real/database/image.sh gives the guest. The timeouts end
// a connection to a guest that has died.
const databaseServer = "host=10.80.0.10 user=postgres sslmode=disable connect_timeout=20 keepalives_idle=2 keepalives_interval=2 tcp_user_timeout=20000"

// rowWriter is a PostgreSQL client at the operator's seat. It commits one row after another,
// and remembers those that the server acknowledged.
type rowWriter struct {
	*site
	stop func()

	// Only the writing goroutine uses these until stop returns.
	lastFailure error
	lastID      int // An ID is never sent twice, so a later insert cannot replace a lost row.

	mu           sync.Mutex
	acknowledged []int
}

// startRowWriter writes rows until stop is called or the test ends. It reconnects after any failure.
func (s *site) startRowWriter() *rowWriter {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	w := &rowWriter{site: s, stop: func() {
		cancel()
		running.Wait()
	}}
	running.Go(func() {
		every(ctx, 2*time.Second, func() {
			if err := w.writeRows(ctx); ctx.Err() == nil {
				w.lastFailure = err
			}
		})
	})
	s.t.Cleanup(func() {
		w.stop()
		if s.t.Failed() {
			s.t.Logf("%d rows were acknowledged; the client's last failure: %v", len(w.acknowledged), w.lastFailure)
		}
	})
	return w
}

func (w *rowWriter) psql(ctx context.Context, args ...string) *exec.Cmd {
	psql := []string{"--net=" + w.lab.SeatNetns(), "psql", "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1", "--dbname=" + databaseServer}
	return exec.CommandContext(ctx, "nsenter", append(psql, args...)...)
}

// writeRows commits rows over one connection, and returns why that ended.
func (w *rowWriter) writeRows(ctx context.Context) error {
	cmd := w.psql(ctx)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	fmt.Fprintln(in, "CREATE TABLE IF NOT EXISTS entries (id int PRIMARY KEY, payload text, server_start timestamptz DEFAULT pg_postmaster_start_time());")
	answers := bufio.NewScanner(out)
	for range time.Tick(20 * time.Millisecond) {
		w.lastID++
		// psql exits at an error, so it echoes the ID only after the commit has succeeded.
		fmt.Fprintf(in, "INSERT INTO entries VALUES (%[1]d, '%[2]s');\n\\echo %[1]d\n", w.lastID, rowPayload(w.lastID))
		if !answers.Scan() || answers.Text() != strconv.Itoa(w.lastID) {
			break
		}
		w.mu.Lock()
		w.acknowledged = append(w.acknowledged, w.lastID)
		w.mu.Unlock()
	}
	_ = in.Close()
	err = cmd.Wait()
	return fmt.Errorf("psql: %w: %s", err, stderr.String())
}

func rowPayload(id int) string { return strings.Repeat(fmt.Sprintf("%08d", id), 64) }

func (w *rowWriter) acknowledgedIDs() []int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acknowledged)
}

// awaitMore waits until 200 more rows are acknowledged.
func (w *rowWriter) awaitMore() {
	w.t.Helper()
	want := len(w.acknowledgedIDs()) + 200
	w.eventually(databaseLimit, "more acknowledged rows", func() bool { return len(w.acknowledgedIDs()) >= want })
}

// query returns the rows of a result, which must not contain spaces.
func (w *rowWriter) query(sql string) []string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), databaseLimit)
	defer cancel()
	cmd := w.psql(ctx, "--command="+sql)
	cmd.Stderr = w.t.Output()
	out, err := cmd.Output()
	if err != nil {
		w.t.Fatalf("%s: %v", sql, err)
	}
	return strings.Fields(string(out))
}

// checkStored checks that the server has every acknowledged row unchanged, and returns their number.
func (w *rowWriter) checkStored() int {
	w.t.Helper()
	acknowledged := w.acknowledgedIDs()
	stored := map[string]string{}
	for _, row := range w.query("SELECT id, payload FROM entries") {
		id, payload, _ := strings.Cut(row, "|")
		stored[id] = payload
	}
	var lost []int
	for _, id := range acknowledged {
		if stored[strconv.Itoa(id)] != rowPayload(id) {
			lost = append(lost, id)
		}
	}
	if len(lost) > 0 {
		w.t.Fatalf("%d of %d acknowledged rows are lost or changed, from ID %d to %d", len(lost), len(acknowledged), lost[0], lost[len(lost)-1])
	}
	return len(acknowledged)
}

// serverStarts returns how many runs of PostgreSQL have stored rows.
func (w *rowWriter) serverStarts() int {
	w.t.Helper()
	return len(w.query("SELECT DISTINCT extract(epoch FROM server_start) FROM entries"))
}

// checkIndex has PostgreSQL compare the primary key with the table. A mismatch fails the query.
func (w *rowWriter) checkIndex() {
	w.t.Helper()
	w.query("CREATE EXTENSION amcheck; SELECT bt_index_parent_check('entries_pkey', true)")
}
