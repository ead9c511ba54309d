package flight

import (
	"os"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/race"
)

func TestMain(m *testing.M) { os.Exit(race.Bubbles(m)) }
