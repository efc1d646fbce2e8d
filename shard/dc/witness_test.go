package dc

import "testing"

func TestAPortLearnsFromAnotherNodeWhetherItIsSilent(t *testing.T) {
	f := openFabric(t, Config{Key: 7, Ports: []Port{{Device: "mlx5_0"}, {Device: "mlx5_2"}, {Device: "mlx5_1"}}})
	if first, second := f.PortMTU("mlx5_0:1"), f.PortMTU("mlx5_2:1"); first != 4096 || second != 1024 {
		t.Errorf("the ports' MTUs are %d and %d", first, second)
	}
	for _, c := range []struct {
		fault, port string
		want        Reach
	}{
		{"", "mlx5_0:1", ReachAnswered},
		{"blackhole any 0 -1 mlx5_0", "mlx5_0:1", ReachSilent},
		{"blackhole any 0 -1 mlx5_0", "mlx5_2:1", ReachAnswered}, // although its MTU differs
		{"error any 4 -1", "mlx5_0:1", ReachUnknown},
		{"", "mlx5_0:1", ReachAnswered},
		{"", "mlx5_7:1", ReachUnknown},
	} {
		faults(t, c.fault)
		otherNode := f.OpenWitnesses(7)[2:] // the last port stands in for it
		if got := f.ProbeWitnesses(t.Context(), c.port, otherNode); got != c.want {
			t.Errorf("%s with %q: %d, expected %d", c.port, c.fault, got, c.want)
		}
	}
	onInfiniBand := []Peer{{LID: 5, Target: 1}}
	if got := f.ProbeWitnesses(t.Context(), "mlx5_0:1", onInfiniBand); got != ReachUnknown {
		t.Errorf("a target on another link layer gave %d", got)
	}
	if r := f.ports.Health.Report("mlx5_0:1"); r.NoAnswers != 0 {
		t.Errorf("the probes were counted: %+v", r)
	}
}

func TestNoWitnessIsOpenedBeyondTheLimit(t *testing.T) {
	f := openFabric(t, Config{})
	for range maxWitnesses {
		<-f.witnesses
	}
	if targets := f.OpenWitnesses(0); len(targets) > 0 {
		t.Errorf("opened %v", targets)
	}
}
