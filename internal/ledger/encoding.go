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
		return decodeBody[Found](e)
	case "raise-level":
		return decodeBody[RaiseLevel](e)
	case "register-host":
		return decodeBody[RegisterHost](e)
	case "change-settings":
		return decodeBody[ChangeSettings](e)
	case "release-host":
		return decodeBody[ReleaseHost](e)
	case RefuseBoot{}.kind():
		return decodeBody[RefuseBoot](e)
	case "remove-host":
		return decodeBody[RemoveHost](e)
	case SetRemoval{}.kind():
		return decodeBody[SetRemoval](e)
	case "learn-power":
		return decodeBody[LearnPower](e)
	case "declare-watchdog":
		return decodeBody[DeclareWatchdog](e)
	case "set-armed":
		return decodeBody[SetArmed](e)
	case "set-maintenance":
		return decodeBody[SetMaintenance](e)
	case UpdateOutage{}.kind():
		return decodeBody[UpdateOutage](e)
	case RecordClusterOutage{}.kind():
		return decodeBody[RecordClusterOutage](e)
	case RecordSent{}.kind():
		return decodeBody[RecordSent](e)
	case RequestTrust{}.kind():
		return decodeBody[RequestTrust](e)
	case RestoreTrust{}.kind():
		return decodeBody[RestoreTrust](e)
	case "record-decisions":
		return decodeBody[RecordDecisions](e)
	case "open-incident":
		return decodeBody[OpenIncident](e)
	case "note-incident":
		return decodeBody[NoteIncident](e)
	case "begin-fence":
		return decodeBody[BeginFence](e)
	case "end-fence":
		return decodeBody[EndFence](e)
	case "record-act":
		return decodeBody[RecordAct](e)
	case "end-act":
		return decodeBody[EndAct](e)
	case "grant-token":
		return decodeBody[GrantToken](e)
	case "revoke-token":
		return decodeBody[RevokeToken](e)
	case "release-fenced":
		return decodeBody[ReleaseFenced](e)
	case "doubt-devices":
		return decodeBody[DoubtDevices](e)
	case "begin-on":
		return decodeBody[BeginOn](e)
	case "end-on":
		return decodeBody[EndOn](e)
	case "prove-dead":
		return decodeBody[ProveDead](e)
	case "prove-off":
		return decodeBody[ProveOff](e)
	case "close-incident":
		return decodeBody[CloseIncident](e)
	}
	return decodeAboutClaim(e)
}

// decodeAboutCut decodes the commands about storage cuts and stale copies.
func decodeAboutCut(e envelope) (Command, error) {
	switch e.Kind {
	case "begin-cut":
		return decodeBody[BeginCut](e)
	case "note-cut":
		return decodeBody[NoteCut](e)
	case "free-fenced":
		return decodeBody[FreeFenced](e)
	case "clear-stale-copies":
		return decodeBody[ClearStaleCopies](e)
	case "begin-readmit":
		return decodeBody[BeginReadmit](e)
	case "trust-storage":
		return decodeBody[TrustStorage](e)
	case "end-cut":
		return decodeBody[EndCut](e)
	}
	return decodeAboutPlatform(e)
}

// decodeAboutVM decodes the commands that are about one VM.
func decodeAboutVM(e envelope) (Command, error) {
	switch e.Kind {
	case "protect-vm":
		return decodeBody[ProtectVM](e)
	case "save-firmware":
		return decodeBody[SaveFirmware](e)
	case "restore-firmware":
		return decodeBody[RestoreFirmware](e)
	case "report-firmware-restore":
		return decodeBody[ReportFirmwareRestore](e)
	case "discard-firmware":
		return decodeBody[DiscardFirmware](e)
	case "reseal-firmware":
		return decodeBody[ResealFirmware](e)
	case "save-history":
		return decodeBody[SaveHistory](e)
	case "clear-stale":
		return decodeBody[ClearStale](e)
	case "set-lock-tests":
		return decodeBody[SetLockTests](e)
	case "record-nfs-lookups":
		return decodeBody[RecordNFSLookups](e)
	case "declare-lease":
		return decodeBody[DeclareLease](e)
	case "end-lease":
		return decodeBody[EndLease](e)
	case "revoke-lease":
		return decodeBody[RevokeLease](e)
	case "note-arrival":
		return decodeBody[NoteArrival](e)
	case NoteUnlocked{}.kind():
		return decodeBody[NoteUnlocked](e)
	case "note-disks":
		return decodeBody[NoteDisks](e)
	case "revise-vm":
		return decodeBody[ReviseVM](e)
	case "set-guests":
		return decodeBody[SetGuests](e)
	case "set-wish":
		return decodeBody[SetWish](e)
	case "unprotect-vm":
		return decodeBody[UnprotectVM](e)
	case "forget-vm":
		return decodeBody[ForgetVM](e)
	case "observe-vm":
		return decodeBody[ObserveVM](e)
	case "move-vm":
		return decodeBody[MoveVM](e)
	case "begin-migration":
		return decodeBody[BeginMigration](e)
	case "end-migration":
		return decodeBody[EndMigration](e)
	case "defer-migration":
		return decodeBody[DeferMigration](e)
	case "ask-move":
		return decodeBody[AskMove](e)
	case "begin-rebalance":
		return decodeBody[BeginRebalance](e)
	case "approve-rebalance":
		return decodeBody[ApproveRebalance](e)
	case "stop-rebalance":
		return decodeBody[StopRebalance](e)
	case "begin-remedy":
		return decodeBody[BeginRemedy](e)
	case "end-remedy":
		return decodeBody[EndRemedy](e)
	case "free-vm":
		return decodeBody[FreeVM](e)
	case "give-up-vm":
		return decodeBody[GiveUpVM](e)
	case "retry-vm":
		return decodeBody[RetryVM](e)
	case "start-vm":
		return decodeBody[StartVM](e)
	case "hold-vm":
		return decodeBody[HoldVM](e)
	case "commit-order":
		return decodeBody[CommitOrder](e)
	case "report-order":
		return decodeBody[ReportOrder](e)
	}
	return nil, fmt.Errorf("unknown command %q", e.Kind)
}

func decodeBody[C Command](e envelope) (Command, error) {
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
