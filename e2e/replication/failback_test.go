package replication

import (
	"fmt"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// The job saves steps 2 and 3 and deletes steps 1 and 2, but only step 1 has arrived when main is lost.
func TestATrainingJobKeepsItsCheckpointThroughAFailback(t *testing.T) {
	testcluster.Soak(t) // CI has the same faults without PyTorch, in the manual's test and in repeatedWork
	t.Parallel()
	python := testcluster.InstallPythonWheel(t, "../..", "s3fs")
	for _, c := range []struct {
		name         string
		step         int // that the job reaches at dr
		returnsEarly bool
	}{
		{"it repeats a lost step", 2, false},
		{"it repeats all lost steps and goes on", 4, false},
		{"it saves nothing at the second site", 1, false},
		{"the old site returns before it is shut out", 2, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			j := &trainingJob{rig: newRig(t), python: python, pace: savePace{checkpointMiB: 1, linkMiBPerSecond: 100}}
			j.prepare()
			j.run(j.main, "advance", "0-1")
			for _, bucket := range checkpointBuckets {
				j.wait(j.main, bucket, arrived)
			}
			j.admin(j.dr, "user", "disable", "replicator")
			j.run(j.main, "advance", "1-3")
			j.main.Nodes[0].Kill()

			j.admin(j.dr, "backup", "import-identities", "monday.backup", "--key-file", "backup.key", "--ca-fingerprint", j.ca)
			j.run(j.dr, "advance", fmt.Sprint("1-", c.step))
			j.restart(j.main)
			if c.returnsEarly {
				j.admin(j.dr, "user", "enable", "replicator")
				for _, bucket := range checkpointBuckets {
					j.wait(j.main, bucket, blocked)
				}
				j.run(j.dr, "verify", fmt.Sprint(c.step))
				j.admin(j.dr, "user", "disable", "replicator")
			}
			j.failBack()
			j.run(j.main, "verify", fmt.Sprint(c.step))
			j.run(j.dr, "verify", fmt.Sprint(c.step))

			j.run(j.main, "advance", fmt.Sprint(c.step, "-5"))
			for _, bucket := range checkpointBuckets {
				j.wait(j.main, bucket, arrived)
			}
			j.run(j.dr, "verify", "5")
		})
	}
}

func (j *trainingJob) run(s *site, mode, argument string) {
	j.Helper()
	j.Exec(0, j.at(s, mode, argument))
}

// failBack takes the manual's steps for both buckets.
func (j *trainingJob) failBack() {
	j.admin(j.main, "policy", "put", "replicator", j.leastPolicy(true))
	key := must.TempFile(j, j.admin(j.main, "user", "add", "replicator", "--policy", "replicator", "--json"))
	j.admin(j.dr, "target", "add", "main", "--s3", j.main.URL, "--key-file", key, "--ca-file", j.cert.File)
	for _, bucket := range checkpointBuckets {
		j.Set(j.dr.Server, bucket, "replication", rule("main", bucket, ""))
		if !j.arrives(j.dr, bucket) {
			j.admin(j.dr, "replication", "resolve", bucket, "--sender-wins")
		}
		j.wait(j.dr, bucket, arrived)
	}
	j.admin(j.dr, "user", "enable", "replicator")
	for _, bucket := range checkpointBuckets {
		j.admin(j.main, "replication", "resume", bucket)
		j.wait(j.main, bucket, arrived)
		j.Remove(j.dr.Server, bucket, "replication")
	}
}
