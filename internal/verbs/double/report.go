package double

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"time"
)

// Access is one executed work request.
type Access struct {
	Transport string // dc or rc
	Op        string // read, write or send
	By, Of    int    // process IDs of the requester and the responder; Of is 0 if nobody answered
	Target    uint32 // destination QP or DC target number
	RKey      uint32
	Addr      uint64
	Relaxed   bool          // the responder's region has relaxed ordering
	Bytes     uint64        // moved
	Status    int           // of the completion
	Copy      time.Duration // CPU time spent copying
	CPU       time.Duration // CPU time of the emulation, Copy included
	Requester Endpoint
	Responder Endpoint // zero if nobody answered
}

// Endpoint is a queue pair and the attributes that it sends with.
type Endpoint struct {
	Device       string
	Port         int
	QP           uint32
	GID          netip.Addr // source GID, IPv4 unmapped; :: without a GRH
	LID          uint16
	TrafficClass uint8
	SL           uint8
	PKey         uint16
	GRH          bool
	Vector       int // completion vector of the send CQ
	Reads        int // max_rd_atomic
}

// Connect records that an RC queue pair or a DC initiator reached RTS.
type Connect struct {
	Transport string // dc or rc
	By        int    // process ID
	Local     Endpoint
	PeerQP    uint32 // RC only
	Loopback  bool   // RC only: the peer is on the same port in the same process
}

// Accesses returns the work requests executed on the fabric in dir, oldest first, except for Loopbacks.
func Accesses(dir string) ([]Access, error) { return readReport[Access](dir, "accesses") }

// Loopbacks returns the work requests that a process sent to itself on one port, as a self-test does.
func Loopbacks(dir string) ([]Access, error) { return readReport[Access](dir, "loopbacks") }

// Connects returns the transitions to RTS on the fabric in dir, oldest first.
func Connects(dir string) ([]Connect, error) { return readReport[Connect](dir, "connects") }

// Violations describes each invalid QP transition and each CQ overrun on the fabric in dir.
func Violations(dir string) ([]string, error) { return readReport[string](dir, "violations") }

func readReport[T Access | Connect | string](dir, name string) ([]T, error) {
	data, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var records []T
	complete := data[:bytes.LastIndexByte(data, '\n')+1] // a process may be appending the last line
	for line := range bytes.Lines(complete) {
		// A process that is killed while it appends can leave a fragment in front of the next record.
		line = line[max(0, bytes.LastIndex(line, []byte(`{"Transport"`))):]
		var record T
		if err := json.Unmarshal(line, &record); err != nil {
			return nil, fmt.Errorf("%s: read %q: %w", name, line, err)
		}
		records = append(records, record)
	}
	return records, nil
}
