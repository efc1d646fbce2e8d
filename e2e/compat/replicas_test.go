package compat

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/test/must"
)

func (n *node) checkNoMismatch(t *testing.T) {
	t.Helper()
	log, err := os.ReadFile(n.Log)
	must.Succeed(t, err)
	for line := range bytes.Lines(log) {
		if bytes.Contains(line, []byte("hash mismatch")) {
			t.Fatalf("%s (%s): %s", n.Name, n.version, line)
		}
	}
}

// compareReplicas has every group compare its replicas' hashes. Leaders do that after a write, with two more entries: a check
// and a verification. The first round may count entries of an earlier comparison, so there are two.
func (c *testCluster) compareReplicas() {
	c.t.Helper()
	ctx, via := c.t.Context(), c.running()[0]
	for range 2 {
		applied := map[uint32]uint64{}
		c.awaitInfo("leaders", func(_ *node, info admin.Info) bool {
			for _, g := range info.Groups {
				applied[g.ID] = max(applied[g.ID], g.Applied)
			}
			return len(applied) == 1+groupCount
		})
		// A comparison that an election interrupts is not repeated until the next write, so the writes are repeated.
		var written time.Time
		writes := uint64(0)
		c.awaitInfo("a hash comparison in every group", func(_ *node, info admin.Info) bool {
			if !slices.ContainsFunc(info.Groups, func(g admin.GroupInfo) bool { return g.Applied < applied[g.ID]+writes+2 }) {
				return true
			}
			if time.Since(written) > 5*time.Second {
				_, err := via.admin.Token(ctx, time.Minute, "")
				must.Succeed(c.t, err)
				for i := range groupCount {
					_, err := via.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: new(bucketName(i)), Key: new("absent")})
					must.Succeed(c.t, err)
				}
				written, writes = time.Now(), writes+1
			}
			return false
		})
	}
}

// checkPebbleFormat checks every store of a stopped cluster.
func (c *testCluster) checkPebbleFormat() {
	const released pebble.FormatMajorVersion = 24
	for _, n := range c.nodes {
		for _, store := range []string{"meta/log", "meta/state", "index"} {
			desc, err := pebble.Peek(filepath.Join(n.Dirs[0], store), vfs.Default)
			must.Succeed(c.t, err)
			if desc.FormatMajorVersion != released {
				c.t.Errorf("%s/%s has Pebble format %d, want %d", n.Name, store, desc.FormatMajorVersion, released)
			}
		}
	}
}

// unappliedEntries counts, by kind, the log entries that a stopped node has to replay. It reads the stores as
// docs/formats/raft-log.md describes them.
func (n *node) unappliedEntries(t *testing.T, kinds map[string]int) {
	const appliedRow, entryRow = 0, 3
	applied := map[uint32]uint64{}
	scanStore(t, filepath.Join(n.Dirs[0], "meta/state"), appliedRow, func(group uint32, key, value []byte) {
		if len(key) == 0 { // not the hash cursor
			applied[group] = binary.LittleEndian.Uint64(value[1:])
		}
	})
	scanStore(t, filepath.Join(n.Dirs[0], "meta/log"), entryRow, func(group uint32, key, value []byte) {
		if binary.BigEndian.Uint64(key) > applied[group] {
			kinds[entryKind(t, group, value)]++
		}
	})
}

func entryKind(t *testing.T, group uint32, row []byte) string {
	const header = 9 // kind and nonce
	_, termLen := binary.Uvarint(row[2:])
	switch data := row[2+termLen:]; {
	case row[1] == 1:
		return "membership change"
	case len(data) == 0:
		return "no-op"
	case data[0] == 2:
		return "hash check"
	case data[0] == 3:
		return "hash verification"
	case data[0] == 4:
		return "range check"
	case group == 0:
		command, err := cluster.DecodeCommand(data[header:])
		must.Succeed(t, err)
		return string(command.Op)
	default:
		return fmt.Sprint("op ", data[header+1])
	}
}

// scanStore visits the rows of one kind, with the rest of their keys.
func scanStore(t *testing.T, dir string, kind byte, visit func(group uint32, key, value []byte)) {
	db, err := pebble.Open(dir, &pebble.Options{ReadOnly: true, Logger: pebbleLogger{t}})
	must.Succeed(t, err)
	defer db.Close()
	rows, err := db.NewIter(nil)
	must.Succeed(t, err)
	for rows.First(); rows.Valid(); rows.Next() {
		if key := rows.Key(); key[4] == kind {
			visit(binary.BigEndian.Uint32(key), key[5:], rows.Value())
		}
	}
	must.Succeed(t, rows.Close())
}

// pebbleLogger fails the test on Pebble's errors and drops its other messages.
type pebbleLogger struct{ *testing.T }

func (pebbleLogger) Infof(string, ...any) {}
