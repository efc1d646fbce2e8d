package main

import (
	"strings"
	"testing"
)

func TestPFCCheckIsTheSameProgramWithItsOwnStatuses(t *testing.T) {
	for _, c := range []struct {
		args   string
		status int
		want   string
	}{
		{"pfc-check explain qos.dcbx", 0, "mlnx_qos"},
		{"pfc-check explain nothing", 64, "no check is called"},
		{"pfc-check host --no-such-flag", 64, "unknown flag"},
		{"pfc-check host extra", 64, "takes no arguments"},
		{"pfc-check cluster", 64, "no hosts given"},
	} {
		code, out, errs := run(t, nil, strings.Fields(c.args)...)
		if code != c.status || !strings.Contains(out+errs, c.want) {
			t.Errorf("%s: status %d, expected %d with %q:\n%s%s", c.args, code, c.status, c.want, out, errs)
		}
	}
}

func TestPFCCheckAsksTheNodesOfARunningCluster(t *testing.T) {
	url, dir := adminServer(t, nil)
	root := []string{"AWS_ACCESS_KEY_ID=root", "AWS_SECRET_ACCESS_KEY=secret"}
	for _, c := range []struct {
		args    string
		environ []string
		status  int
		want    string
	}{
		{"--dir " + dir, nil, 2, "n1, n2\n      read      no RDMA device"},
		{"--endpoint " + url, root, 2, "cluster, 2 hosts"},
		{"n2 --endpoint " + url, root, 2, "cluster, 1 host"},
		{"n3 --endpoint " + url, root, 64, `no node is called "n3", the cluster has n1, n2`},
		{"--active --endpoint " + url, root, 2, "fewer than two hosts have an active port"},
		{"--endpoint " + url, []string{"AWS_ACCESS_KEY_ID=guest", "AWS_SECRET_ACCESS_KEY=x"}, 64, "not root"},
		{"--endpoint " + url, nil, 64, "AWS_ACCESS_KEY_ID"},
		{"--endpoint http://127.0.0.1:1", root, 70, "connection refused"},
		{"--dir " + t.TempDir(), nil, 64, "no dev cluster is running"},
		{"--key-file k --endpoint " + url, root, 64, "--key-file is for agents"},
		{"--dir d --endpoint " + url, root, 64, "cannot be combined"},
	} {
		code, out, errs := run(t, c.environ, strings.Fields("pfc-check cluster --lldp 0 "+c.args)...)
		if code != c.status || !strings.Contains(out+errs, c.want) {
			t.Errorf("%s: status %d, expected %d with %q:\n%s%s", c.args, code, c.status, c.want, out, errs)
		}
	}
}
