package ipmi

import (
	"fmt"
	"slices"
	"time"

	"github.com/bougou/go-ipmi/pkg/command/storage"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/haven-ha/haven/fencing"
)

const (
	// repositoryCheckInterval is how often the BMC is asked whether its records have changed.
	repositoryCheckInterval = 10 * time.Minute
	// downloadRequestsMax ends a download whose records form a loop, or whose reservation is always cancelled.
	downloadRequestsMax = 4096

	lastRecord  = 0xffff // in place of the next record's ID
	wholeRecord = 0xff   // in place of a length
	// chunkLength is the length of the pieces for a BMC that cannot send a record at once.
	chunkLength = 16
)

// repository caches the sensors in a BMC's sensor data records (SDRs), whose download takes up to five requests each.
type repository struct {
	sensors  []sensor
	version  repositoryVersion // of sensors
	checked  time.Time
	download *download // nil unless one is in progress
}

// repositoryVersion changes when the records do.
type repositoryVersion struct {
	records       uint16
	added, erased int64
}

// download is the progress of reading all records.
type download struct {
	version  repositoryVersion
	sensors  []sensor
	requests int

	reserved    bool
	reservation uint16
	inChunks    bool
	id          uint16 // of the present record
	record      []byte // what has been read of it
}

// ready reports whether the sensors can be read without another request about the records.
func (r *repository) ready() bool {
	return r.download == nil && len(r.sensors) > 0 && time.Since(r.checked) < repositoryCheckInterval
}

// advance sends the next request about the records.
func (r *repository) advance(ask askFunc) error {
	d := r.download
	if d == nil {
		return r.check(ask)
	}
	if d.requests >= downloadRequestsMax {
		r.download = nil
		return fmt.Errorf("%w: its sensor records do not end", fencing.ErrUnsupported)
	}
	d.requests++
	if !d.reserved {
		return d.reserve(ask)
	}
	res, err := ask(d.nextRequest(), 0)
	if err != nil {
		return err
	}
	if err := d.add(res); err != nil {
		if fencing.FailureOf(err) != fencing.FailureBusy {
			r.download = nil // The record may be gone.
		}
		return err
	}
	if d.id != lastRecord {
		return nil
	}
	*r = repository{sensors: d.sensors, version: d.version, checked: time.Now()}
	if len(r.sensors) == 0 {
		return fencing.ErrNoSensors
	}
	return nil
}

// check begins a download if the records have changed.
func (r *repository) check(ask askFunc) error {
	data, err := result(ask(&storage.GetSDRRepoInfoRequest{}, 0))
	if err != nil {
		return err
	}
	var info storage.GetSDRRepoInfoResponse
	if info.Unpack(data) != nil || info.RecordCount == 0 {
		return fencing.ErrNoSensors
	}
	version := repositoryVersion{info.RecordCount, info.MostRecentAdditionTime.Unix(), info.MostRecentEraseTime.Unix()}
	switch {
	case version != r.version:
		r.download = &download{version: version}
	case len(r.sensors) == 0:
		return fencing.ErrNoSensors
	default:
		r.checked = time.Now()
	}
	return nil
}

// reserve gets the ID that reads of a part of a record need. A BMC without reservations takes 0.
func (d *download) reserve(ask askFunc) error {
	res, err := ask(&storage.ReserveSDRRepoRequest{}, 0)
	if err != nil {
		return err
	}
	var answer storage.ReserveSDRRepoResponse
	_ = answer.Unpack(res.Data)
	d.reserved, d.reservation = true, answer.ReservationID
	return nil
}

func (d *download) nextRequest() *storage.GetSDRRequest {
	req := &storage.GetSDRRequest{ReservationID: d.reservation, RecordID: d.id, ReadOffset: uint8(len(d.record)), ReadBytes: wholeRecord}
	if d.inChunks || len(d.record) > 0 {
		req.ReadBytes = uint8(min(chunkLength, d.missing()))
	}
	return req
}

// missing returns how many more bytes of the present record are needed. That is 0 for a record of no interest.
func (d *download) missing() int {
	const typeAt, lengthAt, sensorRecordMax = 3, 4, 64
	if len(d.record) < types.SDRRecordHeaderSize {
		return types.SDRRecordHeaderSize - len(d.record)
	}
	kind := types.SDRRecordType(d.record[typeAt])
	if kind != types.SDRRecordTypeFullSensor && kind != types.SDRRecordTypeCompactSensor {
		return 0
	}
	if len(d.record) >= sensorHeadLength && !isWanted(d.record) {
		return 0
	}
	return max(0, min(types.SDRRecordHeaderSize+int(d.record[lengthAt]), sensorRecordMax)-len(d.record))
}

// add takes the answer to nextRequest.
func (d *download) add(res types.IPMIResponse) error {
	code := types.CompletionCode(res.CompletionCode)
	tooLong := []types.CompletionCode{
		types.CodeCannotReturnRequestedDataBytes, types.CodeRequestDataLengthInvalid, types.CodeRequestDataLengthLimitExceeded,
		types.CodeRequestDataFieldInvalid, types.CodeUnspecifiedError,
	}
	switch {
	case code == types.CodeReservationCanceled: // Another program has made a reservation.
		d.reserved = false
		return nil
	case !d.inChunks && slices.Contains(tooLong, code):
		d.inChunks = true
		return nil
	case code != types.CodeOK:
		return completionError(code)
	}
	var answer storage.GetSDRResponse
	if answer.Unpack(res.Data) != nil || len(answer.RecordData) == 0 {
		return fmt.Errorf("%w: a sensor record is empty", fencing.ErrUnsupported)
	}
	d.record = append(d.record, answer.RecordData...)
	if d.missing() > 0 {
		return nil
	}
	d.sensors = append(d.sensors, parseSensors(d.record)...)
	d.sensors = d.sensors[:min(len(d.sensors), fencing.MaxParts)]
	d.id, d.record = answer.NextRecordID, nil
	return nil
}
