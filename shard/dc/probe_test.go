package dc

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
	"objstore/shard"
)

// sendTo writes a body through staging memory.
func sendTo(t *testing.T, f *Fabric, s Spec, body []byte) error {
	t.Helper()
	o := must(f.leased(t.Context(), s))(t)
	_, err := o.Write(body)
	return errors.Join(err, o.Close())
}

func TestLateWritesAreInMemoryWhenTheirOrderEnds(t *testing.T) {
	const n = 9<<20 + 5 // several batches, so several initiators
	m := clientMemory(t, "mlx5_1", n, everything)
	f, pool := openWithBuffers(t)
	buf := must(pool.Get(t.Context(), n))(t)
	defer buf.Release()
	body := pattern(n, 1)
	copy(buf.B, body)
	if err := sendTo(t, f, m.spec(0, n), body[:probeSize]); err != nil { // no later READ is due as a probe
		t.Fatal(err)
	}
	faults(t, "late write 0 -1")
	for name, write := range map[string]func() error{
		"staged": func() error { return sendTo(t, f, m.spec(0, n), body) },
		"unstaged, in full batches": func() error {
			o := must(f.leased(t.Context(), m.spec(0, n)))(t)
			return errors.Join(o.WriteFrom(buf, slices.Collect(slices.Chunk(buf.B, 15_000))), o.Close())
		},
		"placed": func() (err error) {
			for at := 0; at < n && err == nil; at += slotSize {
				run := body[at:min(at+slotSize, n)]
				_, err = f.Place(t.Context(), m.spec(0, n), len(run), []shard.Piece{{Len: uint32(len(run)), Window: uint32(at)}}, filling(run))
			}
			return err
		},
	} {
		clear(m.mem.Bytes())
		if err := write(); err != nil || !bytes.Equal(m.mem.Bytes()[:n], body) {
			t.Errorf("%s: %v, or wrong bytes", name, err)
		}
	}
}

func TestAClosingReadIsOneByteUnlessAProbeIsDue(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	before := len(must(double.Accesses(double.Need(t)))(t))
	for range 2 {
		if err := sendTo(t, f, m.spec(0, 5000), pattern(5000, 1)); err != nil {
			t.Fatal(err)
		}
	}
	var sizes []uint64
	for _, a := range must(double.Accesses(double.Need(t)))(t)[before:] {
		sizes = append(sizes, a.Bytes)
	}
	if want := []uint64{5000, probeSize, 5000, 1}; !slices.Equal(sizes, want) {
		t.Errorf("requests of %v bytes, expected %v", sizes, want)
	}
}

func TestAFailedClosingReadFailsItsOrder(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	body := pattern(5000, 1)
	if err := sendTo(t, f, m.spec(0, 5000), body); err != nil {
		t.Fatal(err)
	}
	faults(t, "error read 11 1")
	if err := sendTo(t, f, m.spec(0, 5000), body); !errors.Is(err, verbs.StatusRemoteOperation) {
		t.Errorf("%v, expected the READ's error", err)
	}
}

func TestARefusedWriteIsNotTakenForARefusedRead(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, verbs.AccessRemoteRead)
	f := openFabric(t, Config{})
	if err := sendTo(t, f, m.spec(0, 5000), pattern(5000, 1)); !errors.Is(err, verbs.StatusRemoteAccess) {
		t.Errorf("%v, expected the WRITE's error", err)
	}
	if s := f.Stats(); s.ProbeRefused != 0 || s.ProbeWrong != 0 || s.WrittenBytes != 0 {
		t.Errorf("%+v, expected no read-back and no written byte", s)
	}
}

func TestRelaxedMemoryNeverGoesWithoutTheClosingRead(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	strict := m.spec(0, 5000)
	relaxed := m.spec(0, 5000)
	body := pattern(5000, 1)
	relaxed.Window.Relaxed = true

	faults(t, "error read 10 2") // remote access error, as for memory that forbids READs
	if err := sendTo(t, f, relaxed, body); !errors.Is(err, verbs.StatusRemoteAccess) {
		t.Errorf("relaxed memory that refuses the READ: %v", err)
	}
	if err := sendTo(t, f, strict, body); err != nil || !f.probed.lookUp(m.peer).refused {
		t.Fatalf("strict memory that refuses the READ: %v, or its refusal is not remembered", err)
	}

	clear(m.mem.Bytes())
	faults(t, "late write 0 -1")
	if err := sendTo(t, f, relaxed, body); err != nil || !bytes.Equal(m.mem.Bytes()[:5000], body) {
		t.Errorf("relaxed memory behind a target that has refused a READ: %v, or wrong bytes", err)
	}
}
