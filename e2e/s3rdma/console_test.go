package s3rdma

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

// awaitMatrix waits until the matrix shows these states, row by row.
func awaitMatrix(c *cluster, b *browser.Browser, want string) {
	c.t.Helper()
	c.poll("the matrix", func() error {
		if got := strings.Join(b.Texts(".matrix td strong"), ","); got != want {
			return fmt.Errorf("it shows %s, expected %s", got, want)
		}
		return nil
	})
}

// The page is loaded once, so only its refresh can show the changes.
func TestTheConsoleShowsRDMAAndThenItsFallback(t *testing.T) {
	testcluster.Soak(t)
	c := startRails(t, "mlx5_0@10.77.0.N,mlx5_1@10.82.0.N", 2, "OBJ_CONSOLE=insecure", "OBJ_S3_RDMA=auto", "OBJ_S3_RDMA_DEVICES=mlx5_0",
		"OBJ_S3_RDMA_TRAFFIC_CLASS=104", "OBJ_S3_RDMA_BUFFER_BYTES=16MiB", "OBJ_RDMA_INTERNODE=unchecked", envBinary+"="+withSavedCheck(t))
	b := browser.Start(t, c.nodes[0].addr)
	b.SignIn(c.nodes[0].admin(), c.accessKey, c.secretKey)
	b.Open(c.nodes[0].admin() + "/console/rdma")
	withThirdNode := func(state string) string {
		return strings.ReplaceAll("RDMA,X,RDMA,RDMA,X,RDMA,X,X,X,RDMA,RDMA,X", "X", state)
	}

	cl := c.client(0, nil)
	buffer := c.buffer(cl, 16<<20)
	c.poll("traffic by RDMA on both hops", func() error {
		if _, err := cl.Put(t.Context(), "bucket", "by-rdma", buffer, 16<<20); err != nil {
			return err
		}
		shares := browser.Eval[[]float64](b, `() => [...document.querySelectorAll(".share progress")].map((bar) => bar.value)`)
		if row := b.Text(".matrix tbody tr:first-child"); len(shares) != 4 || slices.Min(shares) < 0.6 || strings.Count(row, "iB/s") != 3 {
			return fmt.Errorf("RDMA has the shares %v, and n1's row is %q", shares, row)
		}
		return nil
	})
	awaitMatrix(c.cluster, b, withThirdNode("RDMA"))
	b.Await("#matrix", "Emulated: not RDMA speed")
	b.Await("#ports", "DC passed")
	if n := b.Count(".verdict .emulated"); n != 2 {
		t.Errorf("%d verdicts are marked as emulated, expected 2", n)
	}
	b.Screenshot("rdma-healthy")

	fail := func(fault string) {
		t.Helper()
		must.Succeed(t, double.SetFaultsOf(c.fabric, c.nodes[2].faults(), fault))
	}
	fail("down any 0 -1 mlx5_1")
	awaitMatrix(c.cluster, b, withThirdNode("RDMA, rail down"))
	b.Await("#internode", "RDMA runs on fewer rails")
	b.Await("#internode", "RDMA is down on n3 (mlx5_1:1)")
	b.Screenshot("rdma-rail-down")

	fail("down any 0 -1")
	awaitMatrix(c.cluster, b, withThirdNode("TCP fallback"))
	c.poll("an object through the node without RDMA", func() error { return c.roundTrip(2) })
	b.Await("#internode", "TCP fallback on 6 of 12 paths")
	b.Await("#paths", "RDMA is down on n3 (mlx5_0:1 and mlx5_1:1)")
	b.Await("#events tbody tr", "The node had no working RDMA port")
	b.Await("#clients", "RDMA is available on 3 of 4 nodes")
	b.Await("#ports tbody tr:first-child", "Down")
	b.Screenshot("rdma-fallback")

	expectNetworkCheck(c.cluster, b)
}

// expectNetworkCheck compares the console's saved findings with the command's, then runs the check.
func expectNetworkCheck(c *cluster, b *browser.Browser) {
	t := c.t
	editSaved := func(i int, pattern, replacement string) {
		name := fmt.Sprintf("/proc/%d/root/var/lib/objstore/pfc-check.json", c.nodes[i].Process.PID()) // in the node's own /var/lib
		text, err := os.ReadFile(name)
		if err == nil {
			err = os.WriteFile(name, regexp.MustCompile(pattern).ReplaceAll(text, []byte(replacement)), 0o600)
		}
		must.Succeed(t, err)
	}
	editSaved(1, `("facts": \{\s*"[^"]*": ")[^"]*`, "${1}different")
	editSaved(3, `\}\s*$`, "")
	c.poll("the saved results", func() error {
		b.Follow("#check-tab")
		args := c.inside(c.bin, "pfc-check", "saved", "--dir", c.nodes[0].dir)
		out, _ := exec.Command(args[0], args[1:]...).CombinedOutput() // the verdict is its exit status
		page, fixes := b.Text("#saved"), b.Texts(".finding pre")
		for _, text := range []string{`was "different"`, "invalid or truncated JSON"} {
			if !strings.Contains(page, text) || !strings.Contains(string(out), text) {
				return fmt.Errorf("%q is missing from the page or the command:\n%s\n%s", text, page, out)
			}
		}
		if len(fixes) == 0 || slices.ContainsFunc(fixes, func(fix string) bool { return !strings.Contains(string(out), fix) }) {
			return fmt.Errorf("the page has the fixes %q, and the command printed:\n%s", fixes, out)
		}
		return nil
	})
	b.Screenshot("rdma-check-saved")

	b.Click("[name=lldp]") // no switch would answer
	b.Follow("#run-check")
	b.Await("#result", "Checked 4 nodes")
	b.Await(".finding", "n1")
	b.Screenshot("rdma-check-fresh")
}
