// Package applylog has only tests. They replay Raft logs that the state machines of each release applied, and require the
// same result and the same rows after every entry, and the same answer to each recorded query. See docs/compatibility.md.
//
// Error texts are compared because a node still serves at level 5. The recorded hashes include them. A release
// that rewords a refusal must therefore compare its code, and put the recorded text into its retry row.
//
//	log_test.go             the file format
//	replay_test.go          the replay
//	coverage_test.go        the proof that the logs hold every command, field and refusal
//	retry_test.go           retries of refused commands at format level 6
//	unicode_test.go         refusals with characters that are newer than the releases' Go
//	freeze*_test.go         the generator; scripts/freeze-release runs the copy that the release itself has
//	freeze_level*_test.go   its parts for format levels 2 to 5
package applylog
