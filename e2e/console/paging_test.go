package console

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/e2e/internal/browser"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

// putEmpty stores n empty objects. It avoids the AWS SDK, which would use more CPU than the cluster.
func (c *cluster) putEmpty(t *testing.T, bucket string, n int, key func(int) string) {
	t.Helper()
	const workers = 128
	transport := &http.Transport{MaxIdleConnsPerHost: workers}
	defer transport.CloseIdleConnections()
	client := testclient.Client{AccessKey: c.AccessKey, SecretKey: c.SecretKey, Region: c.Region,
		HTTP: &http.Client{Transport: transport}}
	group, ctx := errgroup.WithContext(t.Context())
	put := func(key string) error {
		resp, err := client.Do(ctx, http.MethodPut, c.Nodes[len(c.Nodes)-1].S3+"/"+bucket+"/"+sigv4.Escape(key), nil)
		if err == nil && resp.Status != http.StatusOK {
			return fmt.Errorf("put %s: status %d: %s", key, resp.Status, resp.Body)
		}
		return err
	}
	var started atomic.Int64
	for range workers {
		group.Go(func() (err error) {
			for i := int(started.Add(1)); i <= n && err == nil; i = int(started.Add(1)) {
				err = put(key(i - 1))
			}
			return err
		})
	}
	must.Succeed(t, group.Wait())
}

// walkPages fetches the open page and all that follow it. For each, it returns a URL parameter of the matching links in its table.
func walkPages(b *browser.Browser, selector, parameter string) [][]string {
	return browser.Eval[[][]string](b, `async (selector, parameter) => {
		const pages = [];
		for (let url = location.href; url; ) {
			const page = new DOMParser().parseFromString(await (await fetch(url)).text(), "text/html");
			pages.push([...page.querySelectorAll("tbody " + selector)].map((a) => new URL(a.href).searchParams.get(parameter)));
			url = page.querySelector("[rel=next]")?.href;
		}
		return pages;
	}`, selector, parameter)
}

func TestALargeBucketIsPaged(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	const bucket, pageSize = "frames", 100
	total := testcluster.SoakSize(5000, 100_000)
	key := func(i int) string { return fmt.Sprintf("frame-%07d.jpg", i) }
	keysFrom := func(first int) (keys []string) {
		for i := range pageSize {
			keys = append(keys, key(first+i))
		}
		return keys
	}
	c := startCluster(t, 1)
	c.addBucket(t, bucket)
	c.putEmpty(t, bucket, total, key)

	b := c.signIn(t, c.root())
	requirePage := func(first int, links ...string) {
		t.Helper()
		if got := b.Texts(".object .key"); !slices.Equal(got, keysFrom(first)) {
			t.Fatalf("want %d keys from %s, got %q", pageSize, key(first), got)
		}
		if got := b.Texts(".pager a"); !slices.Equal(got, links) {
			t.Fatalf("the page that starts at %s links to %q, want %q", key(first), got, links)
		}
		if size := browser.Eval[int](b, `() => performance.getEntriesByType("navigation")[0].decodedBodySize`); size == 0 || size > 256<<10 {
			t.Fatalf("the page has %d bytes", size)
		}
	}
	b.Open(c.page("objects?bucket=" + bucket))
	requirePage(0, "Next")
	b.Follow("[rel=next]")
	b.Follow("[rel=next]")
	requirePage(200, "First", "Previous", "Next")
	requireShown(t, b, ".pager", "Page 3")
	b.Screenshot("objects-paged")
	b.Follow("[rel=prev]")
	requirePage(100, "First", "Previous", "Next")
	b.Follow("[rel=prev]")
	requirePage(0, "Next")

	lastThousand := total - 1000
	submitField(b, "#go", key(lastThousand)[:len("frame-0000")])
	requirePage(lastThousand, "Next")
	pages := walkPages(b, ".key a", "key")
	if len(pages) != 10 {
		t.Fatalf("the prefix has %d pages, want 10", len(pages))
	}
	for i, keys := range pages {
		if !slices.Equal(keys, keysFrom(lastThousand+i*pageSize)) {
			t.Fatalf("page %d of the prefix has %q", i+1, keys)
		}
	}
	b.Open(c.page("objects?bucket=" + bucket + "&after=:" + key(total-2*pageSize-1)))
	b.Follow("[rel=next]")
	requirePage(total-pageSize, "First", "Previous")

	b.Click("#select-all")
	b.Follow("#selection button")
	requireShown(t, b, "#notice", "Permanently deleted 100 objects.")
	b.Follow("[rel=prev]")
	requirePage(total-2*pageSize, "First", "Previous")
	b.Follow("[rel=first]")
	requirePage(0, "Next")
}
