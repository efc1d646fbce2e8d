package console

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/cmd/objstore/devcluster"
	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
)

// overviewTest is one cluster, and one overview that is never reloaded.
type overviewTest struct {
	*cluster
	t *testing.T
	b *browser.Browser
}

//test:deadline
func TestOverviewFollowsTheCluster(t *testing.T) {
	testcluster.Soak(t)
	c := startCluster(t, 4, "OBJ_META_GROUPS=16", "OBJ_MOVE_RATE_BYTES=256KiB") // so that the rebuild lasts
	o := overviewTest{c, t, c.signIn(t, c.root())}
	o.open()
	for _, step := range []func(){o.idle, o.underLoad, o.nodeDown, o.nodeBack, o.ownNodeRestarts, o.rebuilding, o.noQuorum} {
		step()
		if !browser.Eval[bool](o.b, `() => window.sameDocument === true`) {
			t.Fatal("the page was reloaded")
		}
	}
}

func (o overviewTest) open() {
	o.t.Helper()
	if status := o.b.Open(o.page("overview")); status != http.StatusOK {
		o.t.Fatalf("the overview has status %d: %s", status, o.b.Text("main"))
	}
	browser.Eval[bool](o.b, `() => window.sameDocument = true`)
}

func (o overviewTest) kill(node string) {
	o.t.Helper()
	_, err := devcluster.Kill(o.t.Context(), o.Dir, node)
	must.Succeed(o.t, err)
}

func (o overviewTest) idle() {
	o.b.Await("#health h2", "Healthy")
	o.b.Await("#tile-up", "4 of 4")
	o.b.Await("#tile-protection", "With any 1 node down, all reads and writes work.")
	o.b.Await("#tile-usable", "free")
	o.b.Await("#tile-stored", "0 objects")
	o.b.Await(`#tile-rdma:has(a[href="/console/rdma"])`, "Off")
	o.b.Await("#chart-throughput .idle", "No uploads or downloads")
	o.b.Screenshot("overview-idle")
}

func (o overviewTest) underLoad() {
	o.addBucket(o.t, "load")
	ctx, cancel := context.WithCancel(o.t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	load.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if err := o.putAndGet(ctx, fmt.Sprint(i%16)); err != nil && ctx.Err() == nil {
				o.t.Error(err)
				return
			}
		}
	})
	for chart, lines := range map[string]int{"throughput": 2, "requests": 1, "reads": 2, "writes": 2} {
		o.b.Await(fmt.Sprintf("#chart-%s:has(.line%s)", chart, strings.Repeat(" + .line", lines-1)), "")
	}
	o.b.Await("#chart-throughput .legend .series-1", "iB/s")
	o.b.Await("#chart-throughput .legend .series-2", "iB/s")
	o.b.Await("#chart-writes .legend .series-4", "s")
	o.b.Screenshot("overview-load")
	o.b.AtWidth(700, func() { // The table of drives scrolls, so the keyboard can reach it.
		o.b.TabTo("#drives .scroll")
		browser.Eval[bool](o.b, `() => document.activeElement.classList.toggle("earlier")`)
		for i := range 150 { // each takes a second to rebuild
			o.put(o.t, "load", fmt.Sprint("stored/", i), make([]byte, 256<<10))
		}
		o.b.Await("#drives .scroll:not(.earlier)", "")
		if o.b.Count("#drives .scroll:focus") != 1 {
			o.t.Error("a refresh took the focus from the table")
		}
	})
	o.b.Await("#tile-stored", "MiB")
}

func (o overviewTest) putAndGet(ctx context.Context, key string) error {
	client, bucket := o.s3(o.root()), "load"
	if _, err := client.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(make([]byte, 256<<10))}); err != nil {
		return err
	}
	object, err := client.GetObject(ctx, &s3.GetObjectInput{Bucket: &bucket, Key: &key})
	if err != nil {
		return err
	}
	defer object.Body.Close()
	_, err = io.Copy(io.Discard, object.Body)
	return err
}

func (o overviewTest) nodeDown() {
	o.addUser(o.t, "trainer", "read-only")
	o.kill("n3")
	o.b.Await("#health h2", "Degraded")
	o.b.Await("#problems h4", "Node n3 is down")
	o.b.Await("#nodes tbody tr:first-child", "n3")
	o.b.Await("#nodes tbody tr:first-child .badge", "Down")
	o.b.Await("#drives tbody tr:first-child .usage", "Unknown")
	o.b.Await("#tile-protection", "Reduced")
	o.b.Await("#tile-usable", "without 1 drive")
	o.b.Await("#traffic .note", "n3")
	o.b.Await("#problems code", "objstore cluster token --replace n3")
	if text := o.b.Text(".health"); strings.Count(text, "n3 is down") != 1 {
		o.t.Errorf("the problem is not stated exactly once: %s", text)
	}
	o.b.Screenshot("overview-degraded")
	checkFitsAPhone(o.t, o.b)
	checkPlainMessages(o.t, o.b)

	// Headless Chromium may deny the clipboard, so the test records what the page writes to it.
	copied := browser.Eval[string](o.b, `() => new Promise((resolve) => {
		navigator.clipboard.writeText = async (text) => resolve(text);
		const click = () => {
			const command = [...document.querySelectorAll("#problems .command")].find((c) => c.textContent.includes("--replace"));
			command ? command.querySelector("button").click() : setTimeout(click, 50); // a slow node changes the advice for a moment
		};
		click();
	})`)
	if copied != "objstore cluster token --replace n3" {
		o.t.Errorf("the button copied %q", copied)
	}

	const object = "bucket=load&key=stored/0"
	for _, page := range []string{"traffic", "rdma", "rdma/check", "buckets", "bucket?bucket=load", "objects?bucket=load", "object?" + object, "share?" + object,
		"users", "user?name=trainer", "new-user", "groups", "new-group", "keys", "new-key", "policies", "policy?name=read-only", "new-policy"} {
		if status := o.b.Open(o.page(page)); status != http.StatusOK {
			o.t.Errorf("with a node down, %s has status %d: %s", page, status, o.b.Text("main"))
		}
		name, _, _ := strings.Cut(page, "?")
		o.b.Screenshot(strings.ReplaceAll(name, "/", "-") + "-degraded")
		checkPlainMessages(o.t, o.b)
		if !strings.Contains(page, "bucket") {
			checkFitsAPhone(o.t, o.b)
		}
	}
	o.checkNetwork("Checked 3 of 4 nodes")
	o.open()
	o.b.Await("#nodes tbody tr:first-child .since", " UTC")
}

func (o overviewTest) checkNetwork(want string) {
	o.t.Helper()
	o.b.Open(o.page("rdma/check"))
	o.b.Click("[name=lldp]") // No switch would answer.
	o.b.Follow("#run-check")
	if got := o.b.Text("#result h2"); !strings.HasPrefix(got, want) {
		o.t.Errorf("the network check says %q, want %q", got, want)
	}
	checkPlainMessages(o.t, o.b)
	o.b.Screenshot("rdma-check-partial")
}

// nodeBack runs the first command that the page advises.
func (o overviewTest) nodeBack() {
	var command []string
	o.b.Until("the page says how to start the node", func() bool {
		command = strings.Fields(o.b.Text("#problems-0-1"))
		return len(command) > 2 && command[2] == "start"
	})
	_, err := o.Run(o.t.Context(), command[1:]...)
	must.Succeed(o.t, err)
	o.b.Await("#health h2", "Healthy")
	o.b.Await("#tile-up", "4 of 4")
	o.b.Await("#tile-protection", "Full")
}

func (o overviewTest) ownNodeRestarts() {
	o.kill("n1")
	o.b.Await("#stale:not([hidden])", "This node does not respond")
	o.b.Screenshot("overview-stale")
	var want []string
	for _, node := range o.Nodes[1:] {
		want = append(want, node.Admin+"/console/")
	}
	links := browser.Eval[[]string](o.b, `() => [...document.querySelectorAll("#stale a")].filter((a) => a.checkVisibility()).map((a) => a.href)`)
	if !slices.Equal(links, want) {
		o.t.Errorf("the page links to %q, want %q", links, want)
	}

	_, err := devcluster.Start(o.t.Context(), o.Dir, "n1")
	must.Succeed(o.t, err)
	o.b.Await("main:has(.sign-in) #problem", "Your session has ended")
	o.b.Screenshot("sign-in-ended")
	o.b.SignIn(o.Nodes[0].Admin, o.AccessKey, o.SecretKey)
	o.open()
	o.b.Await("#health h2", "Healthy")
}

// rebuilding gives a node a second drive and fences its first.
func (o overviewTest) rebuilding() {
	node, err := devcluster.AddDrive(o.t.Context(), o.Dir, "n2")
	must.Succeed(o.t, err)
	info, err := o.admin(o.t).Info(o.t.Context())
	must.Succeed(o.t, err)
	first := slices.IndexFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Path == node.Data[0] })
	if first < 0 {
		o.t.Fatalf("no drive is at %s: %+v", node.Data[0], info.Drives)
	}
	_, err = o.admin(o.t).Drive(o.t.Context(), admin.DriveRequest{Op: admin.DriveFence, Drive: info.Drives[first].ID})
	must.Succeed(o.t, err)
	o.b.Await("#drives tbody tr:first-child .badge", "Fenced")
	o.b.Await("#moves h2", "Rebuild")
	o.b.Await("#moves dd", "to rebuild")
	o.b.Await("#moves dd", "About ")
	o.b.Await(`#moves:has(progress:not([value="0"]))`, "moved")
	if text := o.b.Text("#moves"); !regexp.MustCompile(`[KM]iB of about [\d.]+ [KM]iB moved`).MatchString(text) {
		o.t.Errorf("the progress is: %s", text)
	}
	o.b.Screenshot("overview-rebuilding")
}

// noQuorum kills two nodes and suspends a third, which then accepts connections but never answers.
func (o overviewTest) noQuorum() {
	hung := o.Nodes[1].PID
	must.Succeed(o.t, syscall.Kill(hung, syscall.SIGSTOP))
	defer o.kill("n2")
	o.kill("n3")
	o.kill("n4")
	o.b.Await("#health h2", "Critical")
	o.b.Await("#problems .bad h4", "No quorum")
	o.b.Await("#tile-up", "1 of 4")
	checkPlainMessages(o.t, o.b) // The call to the suspended node has timed out.
	if status := o.b.Open(o.page("users")); status != http.StatusServiceUnavailable {
		o.t.Errorf("without a quorum, the list of users has status %d: %s", status, o.b.Text("main"))
	}
	o.b.Await("#unavailable .primary", "Open the overview")
	o.b.Screenshot("unavailable")
	clock := patience.Start()
	o.open()
	clock.Elapsed().Within(o.t, 15*time.Second, "the overview without a quorum")
	o.b.Await("#health h2", "Critical")
	o.b.Await("#problems", "Otherwise node n1 is cut off")
	o.b.Screenshot("overview-critical")
	checkPlainMessages(o.t, o.b)
}
