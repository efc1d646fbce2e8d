package dc

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
)

// write sends n bytes to a client's memory and looks whether they are there.
func (f *Fabric) write(t *testing.T, m *memory, n int) error {
	t.Helper()
	o, err := f.leased(context.Background(), m.spec(0, n))
	if err != nil {
		return err
	}
	body := pattern(n, byte(n))
	_, err = o.Write(body)
	if err = errors.Join(err, o.Close()); err == nil && !bytes.Equal(m.mem.Bytes()[:n], body) {
		t.Error("the client's memory does not hold what was acknowledged")
	}
	return err
}

func TestADeviceThatFailsIsOpenedAgain(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	if err := f.write(t, m, 5000); err != nil {
		t.Fatal(err)
	}
	before := f.lib.Stats()
	faults(t, "fatal any 0 1", "gone any 0 -1")
	testwait.Until(t, "the device's end", func() bool { return f.lib.Stats().Devices == 0 })
	if s := f.Stats().Rails[0]; s.Up || s.Free != 0 || s.DeviceFailures != 1 || s.Reopened != 0 {
		t.Errorf("%+v, expected a device that failed once", s)
	}
	if got := f.lib.Stats(); got != (verbs.Stats{}) || before.Devices != 1 || before.QPs != 2 || before.MRs != 1 {
		t.Errorf("%+v after %+v, expected nothing to be left of the device", got, before)
	}
	testwait.Until(t, "a try to open the device", func() bool { return strings.Contains(f.Stats().Rails[0].Why, "opening mlx5_0") })
	if err := f.write(t, m, 5000); !errors.Is(err, ErrDown) || !strings.Contains(err.Error(), "opening mlx5_0") {
		t.Errorf("%v, expected that no port is active, and why", err)
	}
	faults(t)
	testwait.Until(t, "the device to be back", func() bool { s := f.Stats().Rails[0]; return s.Up && s.Reopened == 1 && f.pooled() })
	if err := f.write(t, m, 6000); err != nil {
		t.Error(err)
	}
	if after := f.lib.Stats(); after != before {
		t.Errorf("%+v, expected %+v as before the failure", after, before)
	}
	if s := f.Stats(); s.StagedFree != s.StagingBytes || s.Stuck != 0 {
		t.Errorf("%d of %d bytes of staging memory are free and %d initiators stuck", s.StagedFree, s.StagingBytes, s.Stuck)
	}
}

// failDeviceUnderNextRead keeps the next READ from completing, and fails the device once it is posted. A device that
// failed earlier would refuse the transfer, and leave no work to stop.
func failDeviceUnderNextRead(t *testing.T, f *Fabric, more ...string) {
	t.Helper()
	lines := append([]string{"drop read 0 1"}, more...)
	faults(t, lines...)
	dir := double.Need(t)
	before := f.Stats().Requests
	var failing sync.WaitGroup
	failing.Go(func() {
		if !testwait.Within(patience, func() bool { return f.Stats().Requests > before }) {
			t.Error("no request was posted")
		}
		if err := double.SetFaults(dir, append(lines, "fatal any 0 1")...); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(failing.Wait)
}

func TestAnOrderEndsWhenItsDeviceFails(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	before := f.lib.Stats()
	failDeviceUnderNextRead(t, f)
	if err := f.write(t, m, 5000); !errors.Is(err, ErrStopped) || !strings.Contains(err.Error(), "device fatal") {
		t.Errorf("%v, expected that the device's failure stopped it", err)
	}
	testwait.Until(t, "the device to be back", func() bool { s := f.Stats().Rails[0]; return s.Reopened == 1 && s.Unclosed == 0 && f.pooled() })
	faults(t)
	if err := f.write(t, m, 5000); err != nil {
		t.Error(err)
	}
	if after := f.lib.Stats(); after != before {
		t.Errorf("%+v, expected %+v as before the failure", after, before)
	}
	if s := f.Stats(); s.StagedFree != s.StagingBytes || s.Stuck != 0 {
		t.Errorf("%d of %d bytes of staging memory are free and %d initiators stuck", s.StagedFree, s.StagingBytes, s.Stuck)
	}
}

func TestAFailedDeviceThatCannotBeClosedKeepsOnlyWhatItMayTouch(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	before := f.lib.Stats()
	failDeviceUnderNextRead(t, f, "held any 0 -1")
	if err := f.write(t, m, 5000); !errors.Is(err, ErrStopped) {
		t.Errorf("%v, expected that the device's failure stopped it", err)
	}
	testwait.Until(t, "the device to be back", func() bool { s := f.Stats().Rails[0]; return s.Reopened == 1 && s.Free == 1 })
	if s := f.Stats(); s.StagedFree != s.StagingBytes-slotSize || s.Stuck != 1 || s.Rails[0].Initiators != 1 || s.Rails[0].Unclosed != 1 {
		t.Errorf("%+v, expected a slot, an initiator's probe buffer and the device to be kept", s)
	}
	faults(t, "held any 0 -1")
	if err := f.write(t, m, 5000); err != nil {
		t.Errorf("by the new device: %v", err)
	}
	faults(t)
	testwait.Until(t, "the old device to be closed", func() bool { return f.Stats().Rails[0].Unclosed == 0 })
	if got := f.lib.Stats(); got.Devices != before.Devices || got.MRs != before.MRs || got.PDs != before.PDs || got.QPs != 1 {
		t.Errorf("%+v, expected the new device alone", got)
	}
	if s := f.Stats(); s.StagedFree != s.StagingBytes {
		t.Errorf("%d of %d bytes of staging memory are free", s.StagedFree, s.StagingBytes)
	}
}
