package client

import (
	"fmt"
	"net/url"

	"github.com/haven-ha/haven"
)

// RecordingPiece is a chunk of an incident's flight recording.
type RecordingPiece struct {
	Host haven.HostID `json:"host"` // whose recording it is
	Size int64        `json:"size"` // current size of the whole recording
	Data []byte       `json:"data"` // empty at the end of the recording
}

// PathRecording returns the path of the chunk at the given offset.
func PathRecording(id haven.IncidentID, offset int64) string {
	return fmt.Sprintf("/v1/incidents/%s/recording?offset=%d", url.PathEscape(string(id)), offset)
}
