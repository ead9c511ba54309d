package flight

import (
	"os"
	"testing"

	"github.com/haven-ha/haven/test/race"
)

func TestMain(m *testing.M) { os.Exit(race.Bubbles(m)) }
