package table

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/fabric"
)

// fakeNode answers from fields.
type fakeNode struct {
	drive admin.DriveRequest
	err   error
	block chan struct{} // Info waits for it
	in    chan struct{} // tells that Info is in
	ttl   time.Duration
	key   string
	asked fabric.Question
	of    uint32
}

func (f *fakeNode) Info(ctx context.Context) (admin.Info, error) {
	if f.block != nil {
		f.in <- struct{}{}
		<-f.block
	}
	return admin.Info{ClusterID: "c1", Formed: true, Profile: "2+2", Nodes: []admin.NodeInfo{{ID: 1, Name: "n1", State: admin.StateAlive}},
		Drives: []admin.DriveInfo{{ID: 1, Node: 1, State: "active", CapacityBytes: 3 << 30}}, Repair: admin.RepairInfo{Pending: 7}}, f.err
}

func (f *fakeNode) Object(_ context.Context, bucket, key string) (admin.ObjectReport, error) {
	f.key = key
	return admin.ObjectReport{Bucket: bucket, Key: key, Shards: []admin.ShardReport{{Index: 1, State: admin.ShardCorrupt, Path: "/d/x"}}}, f.err
}

func (f *fakeNode) Drive(_ context.Context, req admin.DriveRequest) (admin.DriveTask, error) {
	f.drive = req
	return admin.DriveTask{Drive: req.Drive, Op: req.Op, State: "fenced", Checked: 3}, f.err
}

func (f *fakeNode) Token(_ context.Context, ttl time.Duration, replaces string) (admin.Token, error) {
	f.ttl = ttl
	return admin.Token{Token: "t" + replaces}, f.err
}

func (f *fakeNode) Speed(_ context.Context, r admin.SpeedRequest) (admin.SpeedResult, error) {
	return admin.SpeedResult{SpeedRequest: r, Shards: 3, Bytes: 3 * r.Size, Seconds: 1, BytesPerSecond: 3 * float64(r.Size), Carried: map[string]uint64{"tcp": r.Size, "rdma": 2 * r.Size}}, f.err
}

func (f *fakeNode) Check(_ context.Context, node uint32, q fabric.Question) (fabric.Answer, error) {
	f.asked, f.of = q, node
	return fabric.Answer{Done: true, Body: q.Body}, f.err
}

func TestTheJSONHasTheNamesThatProgramsRead(t *testing.T) {
	f := &fakeNode{}
	info, _ := f.Info(context.Background())
	object, _ := f.Object(context.Background(), "b", "k")
	b, err := json.Marshal([]any{info, object})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"cluster_id", "format", "formed", "profile", "map_epoch", "nodes", "id", "name", "state", "s3", "admin", "internode", "leaders",
		"drives", "node", "path", "capacity_bytes", "free_bytes", "shards", "groups", "repair", "pending", "lost", "buckets",
		"version", "part", "blob", "index", "drive", "offset", "length"} {
		if !bytes.Contains(b, []byte(`"`+name+`":`)) {
			t.Errorf("no %q in %s", name, b)
		}
	}
	var out bytes.Buffer
	if err := Info(&out, &info); err != nil || !strings.Contains(out.String(), "7 pending") || !strings.Contains(out.String(), "3.0 GiB") {
		t.Errorf("%v: %s", err, out.String())
	}
	out.Reset()
	if err := ObjectReport(&out, &object); err != nil || !strings.Contains(out.String(), "corrupt") {
		t.Errorf("%v: %s", err, out.String())
	}
}

func TestAClusterThatFormsShowsNoProfile(t *testing.T) {
	var b bytes.Buffer
	if err := Info(&b, &admin.Info{ClusterID: "c", Expect: 4, Nodes: []admin.NodeInfo{{ID: 1}}}); err != nil {
		t.Fatal(err)
	}
	if s := b.String(); !strings.Contains(s, "forming: 1 of 4 nodes joined") || !strings.Contains(s, "not fixed yet") || strings.Contains(s, "0+0") {
		t.Errorf("%s", s)
	}
}

func TestWhatNobodyCountedIsNoNumber(t *testing.T) {
	for state, want := range map[string]string{admin.StateMissing: "? ?", admin.StateUnknown: "? ?", "active": "0 B 0"} {
		var b strings.Builder
		if err := Info(&b, &admin.Info{Drives: []admin.DriveInfo{{ID: 3, State: state, CapacityBytes: 1 << 30, Path: "/there"}}}); err != nil {
			t.Fatal(err)
		}
		_, row, _ := strings.Cut(b.String(), "\n3 ")
		if f := strings.Fields(row); len(f) < 6 || !strings.HasPrefix(strings.Join(f[4:], " "), want+" /there") {
			t.Errorf("a drive that is %s: %q, expected free bytes and shards %q", state, f, want)
		}
	}
}

func TestADriveIsNotDoneWhenItsInventoryIs(t *testing.T) {
	var b strings.Builder
	task := admin.DriveTask{Drive: 3, Op: "inventory", State: "active", Checked: 9, Bad: 9, Repair: &admin.RepairInfo{Pending: 7, Known: true}}
	if err := DriveTask(&b, &task); err != nil || !strings.Contains(b.String(), "7 pending, 0 lost") {
		t.Errorf("%v:\n%s", err, b.String())
	}
}

func TestASpeedReportNamesWhatCarriedTheBytes(t *testing.T) {
	r := admin.SpeedReport{Results: []admin.SpeedResult{
		{SpeedRequest: admin.SpeedRequest{From: 1, To: 2, Op: "write"}, Shards: 2, BytesPerSecond: 3 << 20, Carried: map[string]uint64{"tcp": 10}},
		{SpeedRequest: admin.SpeedRequest{From: 2, To: 1, Op: "read"}, Shards: 2, BytesPerSecond: 3 << 20, Carried: map[string]uint64{"tcp": 10, "rdma": 30}},
		{SpeedRequest: admin.SpeedRequest{From: 2, To: 3, Op: "read"}, Error: "node 3 is away"},
	}}
	var b bytes.Buffer
	if err := SpeedReport(&b, &r); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1     2   write  3.0    2       tcp\n", "rdma 75.0 %, tcp 25.0 %\n", "node 3 is away\n"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the table has no %q:\n%s", want, b.String())
		}
	}
}
