package fabric

import "testing"

func TestResolveClassKeepsExplicitValuesAndAlwaysReturnsAUsableClass(t *testing.T) {
	const (
		port  = "ens1f0np0"
		noPFC = port + " pfc cap=8 en="
		noDCB = port + " dcb ! EOPNOTSUPP"
		pcp   = port + " dscp none\nens1f1np1 pfc cap=8 en=3"
	)
	for _, c := range []struct {
		name, netdev, kernel string
		class, level         int
		wantClass, wantLevel int
		wantErr              bool
	}{
		{"auto", port, "", Auto, Auto, 106, 3, false},
		{"explicit level", port, "", Auto, 5, 106, 5, false},
		{"explicit class", port, "", 104, Auto, 104, 3, false},
		{"explicit lossy class", port, "", 192, Auto, 192, 6, false},
		{"explicit zeros", port, "", 0, 0, 0, 0, false},
		{"no PFC", port, noPFC, Auto, 2, 0, 2, true},
		{"no PFC, explicit class", port, noPFC, 106, Auto, 106, 3, false},
		{"no DCB", port, noDCB, Auto, Auto, 0, 0, true},
		{"no DCB, explicit class", port, noDCB, 106, Auto, 106, 0, false},
		{"no interface", "eth9", "", Auto, 4, 0, 4, true},
		{"no interface, explicit class", "eth9", "", 106, Auto, 106, 0, false},
		{"PCP", "bond0.100", pcp, Auto, Auto, 0, 3, false},
		{"PCP, explicit class", "bond0.100", pcp, 106, Auto, 106, 3, false},
		{"InfiniBand", "", "", Auto, 9, 0, 9, false},
		{"class out of range", port, "", 256, Auto, 0, 0, true},
		{"level out of range", port, "", Auto, 16, 0, 0, true},
	} {
		host := edited(t, "mlx5", c.kernel, bondTree+"\ncd \n"+noTrustFile).system()
		got, err := host.ResolveClass(t.Context(), c.netdev, c.class, c.level)
		if got.TrafficClass != c.wantClass || got.ServiceLevel != c.wantLevel || (err != nil) != c.wantErr {
			t.Errorf("%s: %+v, %v; want class %d, level %d, error %t", c.name, got, err, c.wantClass, c.wantLevel, c.wantErr)
		}
	}
}
