package ibtest

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"objstore/internal/fabric"
	"objstore/internal/fabric/load"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
)

const serviceLevel = 5

// Index 0 is a limited membership on both ports, and only one port requires a GRH.
func TestMain(m *testing.M) {
	os.Exit(double.Main(m, "mlx5_0@/lid=5/pkeys=0x7fff+0x8012+0x8034/grh,mlx5_1@/lid=6/pkeys=0x7fff+0x8012+0x8034"))
}

// connect returns the reading end of a flow between the two ports.
func connect(t *testing.T, readerKey, sourceKey uint16) (fabric.LoadEnd, error) {
	t.Helper()
	var ends []fabric.LoadEnd
	for _, spec := range []fabric.LoadSpec{{Device: "mlx5_1", PKey: readerKey, Reads: true}, {Device: "mlx5_0", PKey: sourceKey}} {
		spec.Port = 1
		spec.ServiceLevel = serviceLevel
		spec.Bytes = 1 << 20
		spec.Chunk = 1 << 14
		end, err := load.New().Open(t.Context(), spec)
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() {
			if err := end.Close(); err != nil {
				t.Error(err)
			}
		})
		ends = append(ends, end)
	}
	return ends[0], errors.Join(ends[1].Connect(t.Context(), ends[0].Describe()), ends[0].Connect(t.Context(), ends[1].Describe()))
}

func TestTheLoadUsesPartitionServiceLevelAndGRH(t *testing.T) {
	dir := double.Need(t)
	for configured, want := range map[uint16]uint16{0: 0x8012, 0x34: 0x8034} {
		reader, err := connect(t, configured, configured)
		if err != nil {
			t.Fatal(err)
		}
		for moved := uint64(0); moved == 0; { // a busy machine can use up a short run before its first READ
			r, err := reader.Run(t.Context(), 10*time.Millisecond)
			if err != nil || r.Err != "" || r.Corrupt > 0 {
				t.Fatalf("P_Key %#x: %+v, %v", configured, r, err)
			}
			moved = r.Bytes
		}
		accesses, err := double.Accesses(dir)
		if err != nil || len(accesses) == 0 {
			t.Fatalf("%d accesses, %v", len(accesses), err)
		}
		last := accesses[len(accesses)-1]
		for _, end := range []double.Endpoint{last.Requester, last.Responder} {
			if end.PKey != want || end.SL != serviceLevel || !end.GRH {
				t.Errorf("P_Key %#x: %+v", configured, end)
			}
		}
	}
}

func TestAWrongPartitionIsRefusedBeforeTheLoad(t *testing.T) {
	double.Need(t)
	if _, err := connect(t, 0x8012, 0x8034); err == nil || !strings.Contains(err.Error(), "OBJ_RDMA_PKEY") {
		t.Errorf("different partitions: %v", err)
	}
	if _, err := connect(t, 0x8099, 0x8099); !errors.Is(err, verbs.ErrNoPKey) {
		t.Errorf("a partition that the port is not in: %v", err)
	}
}
