package console

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/testcluster"
)

func skipWithAdapters(t *testing.T) {
	t.Helper()
	if devices, _ := os.ReadDir("/sys/class/infiniband"); len(devices) > 0 {
		t.Skip("this machine has an RDMA adapter")
	}
}

func TestRDMAPageSaysWhyTCPCarriesTheData(t *testing.T) {
	skipWithAdapters(t)
	c := sharedCluster(t)
	b := c.signIn(t, c.root())
	b.Open(c.page("rdma"))
	b.Await("#internode", "TCP carries the data")
	b.Await("#internode", "OBJ_RDMA_INTERNODE is off")
	b.Await("#clients", "HTTP carries the data")
	b.Await("#clients", "no usable RDMA adapter on n1, n2, n3 and n4")
	b.Screenshot("rdma-no-adapter")
	if page := b.Text("main"); !strings.Contains(page, "Nothing, if TCP is fast enough") || strings.Count(page, "OBJ_RDMA_INTERNODE=on") != 1 {
		t.Errorf("the page does not give exactly one next step for the paths between nodes:\n%s", page)
	}

	// The page is not loaded again, so only its refresh can show what follows.
	c.addBucket(t, "rdma-page")
	c.put(t, "rdma-page", "large", make([]byte, 8<<20))
	b.Await("#internode .share:last-child", "0% by RDMA")
	b.Await("#clients .share:last-child", "0% by RDMA")
	b.Await(".matrix tbody:not(:has(td:not(.info, .self)))", "TCP") // all paths
	if n := b.Count(".matrix td strong"); n != 12 {
		t.Errorf("the matrix has %d paths, want 12", n)
	}

	const token = "00007f1234560000:00800000:01f2e973:0000:007a03:1:00000000000000000000ffff7f000001"
	_, err := c.s3(c.root()).GetObject(t.Context(), &s3.GetObjectInput{Bucket: new("rdma-page"), Key: new("large")},
		s3.WithAPIOptions(smithyhttp.SetHeaderValue("x-amz-rdma-token", token)))
	if response, ok := errors.AsType[*smithyhttp.ResponseError](err); !ok || response.HTTPStatusCode() != http.StatusNotImplemented {
		t.Fatalf("a GET with an RDMA token returned %v, want a decline", err)
	}
	for _, text := range []string{"no_device", "Declined request on n4", "The node has no usable RDMA adapter", "Run the network check"} {
		b.Await("#events tbody tr", text)
	}
	b.Await("#clients.warning", "declined with no_device")
	b.Screenshot("rdma-declined")
	checkFitsAPhone(t, b)
}

func TestNetworkCheckShowsFindingsWithFixes(t *testing.T) {
	testcluster.Soak(t)
	skipWithAdapters(t)
	c := sharedCluster(t)
	b := c.signIn(t, c.root())
	b.Open(c.page("rdma"))
	b.Follow("#check-tab")
	b.Await("#saved tbody tr", "n1, n2, n3, n4")
	b.Screenshot("rdma-check-unsaved")

	if status := b.Follow("#run-check"); status != http.StatusOK {
		t.Fatalf("the check got status %d: %s", status, b.Text("main"))
	}
	b.Screenshot("rdma-check-result")
	if result := b.Text("#result"); !strings.Contains(result, "Checked 4 nodes") || !strings.Contains(result, "FAIL") {
		t.Errorf("without adapters, the result is: %s", result)
	}
	out, _ := exec.CommandContext(t.Context(), c.Binary, "pfc-check", "cluster", "--dir", c.Dir).CombinedOutput() // FAIL is its exit status
	fixes, places := b.Texts(".finding pre"), b.Texts(".finding .row")
	if len(fixes) == 0 || len(fixes) != strings.Count(string(out), "\n      fix ") {
		t.Fatalf("the page has the fixes %q, and the command printed:\n%s", fixes, out)
	}
	for i, fix := range fixes {
		if !strings.Contains(string(out), fix) || !strings.Contains(places[i], "on n1, n2, n3 and n4") {
			t.Errorf("%q has the fix %q; want it once for all nodes, as the command printed:\n%s", places[i], fix, out)
		}
	}

	result, address := b.Text("#result"), browser.Eval[string](b, `() => location.href`)
	b.Follow("nav a[href='/console/buckets']")
	b.Back()
	if got := b.Text("#result"); got != result {
		t.Errorf("after going back, the result is %q, want %q", got, result)
	}
	b.SignIn(c.Nodes[0].Admin, c.AccessKey, c.SecretKey)
	if status := b.Open(address); status != http.StatusGone || b.Count("#result") != 0 {
		t.Errorf("another session gets status %d: %s", status, b.Text("main"))
	}
}

func TestNetworkCheckNeedsItsPermission(t *testing.T) {
	c := sharedCluster(t)
	b := c.signIn(t, c.addUser(t, "rdma-monitor", "monitor"))
	b.Open(c.page("rdma/check"))
	if b.Count("#run-check") != 0 || b.Count("#saved tbody tr") == 0 {
		t.Errorf("a monitor sees the button, or no saved results: %s", b.Text("main"))
	}
	status := browser.Eval[int](b, `async () => (await fetch(location.href, {method: "POST",
		body: new URLSearchParams({csrf: document.querySelector("[name=csrf]").value})})).status`)
	if status != http.StatusForbidden {
		t.Errorf("a monitor's check got status %d, want 403", status)
	}
}
