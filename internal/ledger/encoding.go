package ledger

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

type envelope struct {
	Kind string          `json:"kind"`
	Body json.RawMessage `json:"body"`
}

// Encode writes commands as the data of one log entry, in the format of the newest
// level. They are applied in order; one that is rejected does not stop the others.
func Encode(cmds ...Command) ([]byte, error) { return EncodeAt(Newest, cmds...) }

// EncodeAt is like Encode, but writes what agents at the given level can read. It returns ErrLevel for
// a newer command, and omits newer fields.
func EncodeAt(level int, cmds ...Command) ([]byte, error) {
	env := make([]envelope, len(cmds))
	for i, c := range cmds {
		body, err := encodeAt(level, c)
		if err != nil {
			return nil, fmt.Errorf("encode command %s: %w", c.kind(), err)
		}
		env[i] = envelope{c.kind(), body}
	}
	return json.Marshal(env)
}

// Decode reads what Encode wrote. It refuses unknown commands and fields, so
// that an old agent stops rather than diverges.
func Decode(data []byte) ([]Command, error) {
	var env []envelope
	if err := decodeStrict(bytes.NewReader(data), &env); err != nil {
		return nil, fmt.Errorf("decode log entry: %w", err)
	}
	if env == nil {
		return nil, errors.New("decode log entry: no list of commands")
	}
	cmds := make([]Command, len(env))
	for i, e := range env {
		c, err := decodeOne(e)
		if err != nil {
			return nil, fmt.Errorf("decode command %d of log entry: %w", i+1, err)
		}
		cmds[i] = c
	}
	return cmds, nil
}

func decodeOne(e envelope) (Command, error) {
	switch e.Kind {
	case "found":
		return body[Found](e)
	case "raise-level":
		return body[RaiseLevel](e)
	case "register-host":
		return body[RegisterHost](e)
	case "change-settings":
		return body[ChangeSettings](e)
	case "release-host":
		return body[ReleaseHost](e)
	case RefuseBoot{}.kind():
		return body[RefuseBoot](e)
	case "remove-host":
		return body[RemoveHost](e)
	case SetRemoval{}.kind():
		return body[SetRemoval](e)
	case "learn-power":
		return body[LearnPower](e)
	case "declare-watchdog":
		return body[DeclareWatchdog](e)
	case "set-armed":
		return body[SetArmed](e)
	case "set-maintenance":
		return body[SetMaintenance](e)
	case UpdateOutage{}.kind():
		return body[UpdateOutage](e)
	case RecordClusterOutage{}.kind():
		return body[RecordClusterOutage](e)
	case RecordSent{}.kind():
		return body[RecordSent](e)
	case RequestTrust{}.kind():
		return body[RequestTrust](e)
	case RestoreTrust{}.kind():
		return body[RestoreTrust](e)
	case "record-decisions":
		return body[RecordDecisions](e)
	case "open-incident":
		return body[OpenIncident](e)
	case "note-incident":
		return body[NoteIncident](e)
	case "begin-fence":
		return body[BeginFence](e)
	case "end-fence":
		return body[EndFence](e)
	case "record-act":
		return body[RecordAct](e)
	case "end-act":
		return body[EndAct](e)
	case "grant-token":
		return body[GrantToken](e)
	case "revoke-token":
		return body[RevokeToken](e)
	case "release-fenced":
		return body[ReleaseFenced](e)
	case "doubt-devices":
		return body[DoubtDevices](e)
	case "begin-on":
		return body[BeginOn](e)
	case "end-on":
		return body[EndOn](e)
	case "prove-dead":
		return body[ProveDead](e)
	case "prove-off":
		return body[ProveOff](e)
	case "close-incident":
		return body[CloseIncident](e)
	}
	return decodeAboutClaim(e)
}

// decodeAboutCut decodes the commands about storage cuts and stale copies.
func decodeAboutCut(e envelope) (Command, error) {
	switch e.Kind {
	case "begin-cut":
		return body[BeginCut](e)
	case "note-cut":
		return body[NoteCut](e)
	case "free-fenced":
		return body[FreeFenced](e)
	case "clear-stale-copies":
		return body[ClearStaleCopies](e)
	case "begin-readmit":
		return body[BeginReadmit](e)
	case "trust-storage":
		return body[TrustStorage](e)
	case "end-cut":
		return body[EndCut](e)
	}
	return decodeAboutPlatform(e)
}

// decodeAboutVM decodes the commands that are about one VM.
func decodeAboutVM(e envelope) (Command, error) {
	switch e.Kind {
	case "protect-vm":
		return body[ProtectVM](e)
	case "save-firmware":
		return body[SaveFirmware](e)
	case "restore-firmware":
		return body[RestoreFirmware](e)
	case "report-firmware-restore":
		return body[ReportFirmwareRestore](e)
	case "discard-firmware":
		return body[DiscardFirmware](e)
	case "reseal-firmware":
		return body[ResealFirmware](e)
	case "save-history":
		return body[SaveHistory](e)
	case "clear-stale":
		return body[ClearStale](e)
	case "set-lock-tests":
		return body[SetLockTests](e)
	case "note-disks":
		return body[NoteDisks](e)
	case "revise-vm":
		return body[ReviseVM](e)
	case "set-guests":
		return body[SetGuests](e)
	case "set-wish":
		return body[SetWish](e)
	case "unprotect-vm":
		return body[UnprotectVM](e)
	case "forget-vm":
		return body[ForgetVM](e)
	case "observe-vm":
		return body[ObserveVM](e)
	case "move-vm":
		return body[MoveVM](e)
	case "begin-migration":
		return body[BeginMigration](e)
	case "end-migration":
		return body[EndMigration](e)
	case "defer-migration":
		return body[DeferMigration](e)
	case "ask-move":
		return body[AskMove](e)
	case "begin-rebalance":
		return body[BeginRebalance](e)
	case "approve-rebalance":
		return body[ApproveRebalance](e)
	case "stop-rebalance":
		return body[StopRebalance](e)
	case "begin-remedy":
		return body[BeginRemedy](e)
	case "end-remedy":
		return body[EndRemedy](e)
	case "free-vm":
		return body[FreeVM](e)
	case "give-up-vm":
		return body[GiveUpVM](e)
	case "retry-vm":
		return body[RetryVM](e)
	case "start-vm":
		return body[StartVM](e)
	case "hold-vm":
		return body[HoldVM](e)
	case "commit-order":
		return body[CommitOrder](e)
	case "report-order":
		return body[ReportOrder](e)
	}
	return nil, fmt.Errorf("unknown command %q", e.Kind)
}

func body[C Command](e envelope) (Command, error) {
	var c C
	if len(e.Body) == 0 || string(e.Body) == "null" {
		return nil, fmt.Errorf("%s: no body", e.Kind)
	}
	if err := decodeStrict(bytes.NewReader(e.Body), &c); err != nil {
		return nil, fmt.Errorf("%s: %w", e.Kind, err)
	}
	return c, nil
}

// decodeStrict decodes exactly one JSON value. It rejects unknown fields and trailing data.
func decodeStrict(r io.Reader, into any) error {
	d := json.NewDecoder(r)
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	switch _, err := d.Token(); {
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		return fmt.Errorf("after the end: %w", err)
	}
	return errors.New("another value comes after the end")
}
