package patience

import (
	"testing"
	"time"
)

func TestOnlyWaitingIsTakenOffAClock(t *testing.T) {
	text := "some avg10=72.39 avg60=90.04 avg300=83.60 total=619664172\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=5\n"
	if d, err := some(text); err != nil || d != 619664172*time.Microsecond {
		t.Errorf("%v, %v", d, err)
	}
	for _, bad := range []string{"", "full avg10=0.00 total=5", "some avg10=0.00", "some total=x"} {
		if d, err := some(bad); err == nil {
			t.Errorf("%q was read as %v", bad, d)
		}
	}
	now, err := waited()
	if err != nil {
		t.Skipf("this kernel does not count: %v", err)
	}
	c := Clock{time.Now().Add(-time.Hour), now - 20*time.Minute, true}
	if d := c.Elapsed().Own; d > 40*time.Minute+time.Second || d < 39*time.Minute {
		t.Errorf("after an hour with 20 minutes of waiting: %v", d)
	}
	if d := (Clock{began: time.Now().Add(-time.Hour)}).Elapsed().Own; d < time.Hour {
		t.Errorf("a clock that knew nothing at its start shows %v", d)
	}
}

type verdict struct{ failed, skipped bool }

func (*verdict) Helper()                 {}
func (v *verdict) Errorf(string, ...any) { v.failed = true }
func (v *verdict) Run(string, func(*testing.T)) bool {
	v.skipped = true
	return true
}

func TestALateResultNeverPassesSilently(t *testing.T) {
	for span, want := range map[Span]verdict{
		{Wall: 10, Own: 10}: {},
		{Wall: 11, Own: 11}: {failed: true},
		{Wall: 11, Own: 1}:  {skipped: true},
	} {
		var got verdict
		if span.Within(&got, 10, "it"); got != want {
			t.Errorf("%+v with a limit of 10: %+v, want %+v", span, got, want)
		}
	}
}
