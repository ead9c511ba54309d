package storagebeat

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestFilesAreAskedAtOnceAndAHungOneDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		questions := append(slices.Repeat([]FileQuestion{{Path: "/slow"}}, 60), FileQuestion{Path: "/hung"})
		answers := answerAll(questions, 2*time.Second, func(q FileQuestion) FileAnswer {
			if q.Path == "/hung" {
				<-t.Context().Done()
			} else {
				time.Sleep(time.Second)
			}
			return FileAnswer{Answered: true}
		})
		if i := slices.IndexFunc(answers, func(a FileAnswer) bool { return !a.Answered }); i != 60 {
			t.Errorf("the first question without an answer is %d", i)
		}
	})
}
