package backlog

import (
	"fmt"
	"testing"
)

func TestAnAuthorsRulesAreBoundedAndNeverGuessed(t *testing.T) {
	withRig(t, func(r *rig) {
		expect := func(author, want string) {
			r.t.Helper()
			rules := r.RulesOf(r.t.Context(), author)
			if got := fmt.Sprint(len(rules.List), rules.Total, rules.Complete, rules.Caveat() != ""); got != want {
				r.t.Errorf("%s: got %s, want %s", author, got, want)
			}
		}
		r.create("first", 1, "hook", "bus")
		expect("root", "2 2 true false")
		expect("other", "0 0 true false")
		for i := range maxListedRules + 1 {
			r.create(fmt.Sprint("more", i), 2, "hook")
		}
		expect("root", "100 103 true true")
		r.silent = 2
		expect("root", "2 2 false true")
		expect("other", "0 0 false true")
	})
}
