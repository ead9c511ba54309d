package doctor

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func TestNotifyAdviceNamesTheCommandsOfTheGuide(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/guide/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	s := healthy()
	config := &s.Facts[0].Config
	config.Notifies, config.SettingsInLedger = haven.No, true
	var advice string
	for _, f := range Examine(*s).Findings {
		if f.Check == "notify" {
			advice += f.Advice
		}
	}
	commands := regexp.MustCompile(`haven config \w+`).FindAllString(advice, -1)
	if len(commands) == 0 {
		t.Fatalf("the advice names no command: %q", advice)
	}
	for _, command := range commands {
		if !strings.Contains(string(guide), "    "+command+" ") {
			t.Errorf("the doctor advises %q, which the guide does not show", command)
		}
	}
}
