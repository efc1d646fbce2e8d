// Package applylog has only tests. They replay Raft logs that the release's state machines applied, and require the same
// result and the same rows after every entry. See docs/compatibility.md.
//
//	log_test.go       the file format and the replay
//	coverage_test.go  the proof that the logs hold every command and refusal
//	freeze*_test.go   the generator, which scripts/freeze-release runs inside the release's source tree
package applylog
