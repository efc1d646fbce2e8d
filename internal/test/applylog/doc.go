// Package applylog has only tests. They replay Raft logs that the state machines of each release applied, and require the
// same result and the same rows after every entry, and the same answer to each recorded query. See docs/compatibility.md.
//
//	log_test.go             the file format
//	replay_test.go          the replay
//	coverage_test.go        the proof that the logs hold every command, field and refusal
//	unicode_test.go         refusals with characters that are newer than the releases' Go
//	freeze*_test.go         the generator; scripts/freeze-release runs the copy that the release itself has
//	freeze_level*_test.go   its parts for format levels 2 to 5
package applylog
