package replication

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/patience"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

// fetch returns an anonymous page, which must have status 200.
func (r *rig) fetch(url string) string {
	r.Helper()
	client := http.Client{Transport: r.cert.Transport(), Timeout: patience.Limit}
	defer client.CloseIdleConnections()
	text, err := testclient.Fetch(&client, url)
	r.Check(err)
	return text
}

// expectErrorsOnlyForListers needs a bucket whose replication is failing.
func (r *rig) expectErrorsOnlyForListers(s *site, bucket string) {
	for name, rights := range map[string][]string{"watcher": nil, "lister": {"--policy", "read-only"}} {
		key := adminJSON[admin.Key](r, s, append([]string{"user", "add", name, "--policy", "monitor"}, rights...)...)
		client, err := admin.NewClient([]string{s.Nodes[0].Admin()}, key.AccessKey, key.Secret, "us-east-1")
		r.Check(err)
		client = client.WithTLS(r.cert.Transport().TLSClientConfig)
		r.await(s, "what the "+name+" may see", func() bool {
			info, errInfo := client.Info(r.Context())
			list, errList := client.Backlogs(r.Context(), admin.BacklogQuery{Bucket: bucket})
			_, errFailures := client.ReplicationFailures(r.Context(), bucket, "")
			findings := info.Health.All()
			i := slices.IndexFunc(findings, admin.Finding.AboutBacklog)
			if errInfo != nil || errList != nil || i < 0 || len(list.Backlogs) != 1 {
				return false
			}
			sees := []bool{len(findings[i].Causes) > 0, !strings.Contains(list.Backlogs[0].LastError, "s3:ListBucket"), errFailures == nil}
			return !slices.Contains(sees, rights == nil)
		})
	}
}

func TestEveryNodeReportsADeadTargetAndAWaitOutlastsItsNode(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source := r.startSite(3)
	l := r.newLink(source, r.startDestination())
	l.start()
	l.inject(unreachable)
	l.put("before", "x")
	r.await(source, "a finding in a healthy cluster", func() bool {
		health := adminJSON[admin.Info](r, source, "info").Health
		return health.Status == admin.HealthHealthy && slices.ContainsFunc(health.All(), admin.Finding.AboutBacklog)
	})
	id := adminJSON[admin.BucketList](r, source, "bucket", "list").Buckets[0].ID
	series := fmt.Sprintf(`objstore_backlog_failing{bucket=%q,kind="replication",target=%q} 1`, id, l.bucket)
	r.await(source, "ready nodes that all report the error, and its metric on one", func() bool {
		reporting, exporting := 0, 0
		for _, n := range source.Nodes {
			out, err := r.command(source, n.Binary, "admin", "replication", "status", "--endpoint", n.Admin()).Output()
			if err != nil { // an election leaves the backlog unknown
				return false
			}
			reporting += strings.Count(string(out), "Failing for")
			exporting += strings.Count(r.fetch(n.Admin()+"/metrics"), series)
			if n.Ready(r.Context()) != nil {
				return false
			}
		}
		return reporting == len(source.Nodes) && exporting == 1
	})
	r.expectErrorsOnlyForListers(source, l.bucket)

	leader := r.leader(source)
	other := source.Nodes[slices.IndexFunc(source.Nodes, func(n *testcluster.Node) bool { return n != leader })]
	wait := r.command(source, r.binary, "admin", "replication", "wait", l.bucket,
		"--timeout", patience.Limit.String(), "--endpoint", leader.Admin()+","+other.Admin())
	pipe, err := wait.StderrPipe()
	r.Check(err)
	r.Check(wait.Start())
	progress := bufio.NewReader(pipe)
	for line := ""; !strings.HasPrefix(line, "waiting for"); { // the wait then has its mark
		line, err = progress.ReadString('\n')
		r.Check(err)
	}
	l.put("later", "x")
	leader.Kill()
	l.inject(refusing("later", http.StatusForbidden, "AccessDenied"))
	rest, err := io.ReadAll(progress)
	r.Check(err)
	if err := wait.Wait(); err != nil {
		t.Fatalf("%v: %s", err, rest)
	}
	if copies := r.versions(l.to, l.replica, ""); len(copies) != 1 || copies[0].Key != "before" {
		t.Errorf("the destination has %+v", copies)
	}

	l.inject(healthy)
	r.await(source, "the end of the findings", func() bool {
		info := adminJSON[admin.Info](r, source, "info")
		return info.Backlogs.Complete && info.Backlogs.Targets[0].State == admin.BacklogCurrent &&
			!slices.ContainsFunc(info.Health.All(), admin.Finding.AboutBacklog)
	})
}
