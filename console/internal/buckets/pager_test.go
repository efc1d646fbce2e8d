package buckets

import (
	"net/url"
	"strconv"
	"strings"
	"testing"

	"objstore/console/internal/ui"
)

func queryOf(t *testing.T, link string) url.Values {
	t.Helper()
	u, err := url.Parse(link)
	if err != nil {
		t.Fatal(err)
	}
	return u.Query()
}

func TestPagerGoesBackAsFarAsItsBoundedTrail(t *testing.T) {
	const first, pages = "/console/objects?bucket=b", 200
	for name, test := range map[string]struct {
		padding             string
		minSteps, maxLength int
	}{
		"short keys":   {"frame-", 100, 4 << 10},
		"longest keys": {strings.Repeat("\n", 1020), 1, 8 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			startOf := func(number int) string { return test.padding + strconv.Itoa(number) }
			visit := func(link string, number int) ui.Pager {
				query := queryOf(t, link)
				p := newPager(first, query, startOf(number+1))
				if p.Label != "Page "+strconv.Itoa(number) || (number > 1 && (position(query) != startOf(number) || p.First != first)) || len(link) > test.maxLength {
					t.Fatalf("page %d has the label %q and the URL %s", number, p.Label, link)
				}
				if samePage(first, query) != link {
					t.Fatalf("page %d does not link to itself", number)
				}
				return p
			}
			p := visit(first, 1)
			if p.First != "" || p.Previous != "" {
				t.Fatalf("the first page links back: %+v", p)
			}
			for number := 2; number <= pages; number++ {
				if p = visit(p.Next, number); number == 2 && p.Previous != first {
					t.Fatalf("the second page goes back to %q", p.Previous)
				}
			}
			steps := 0
			for p.Previous != "" {
				steps++
				p = visit(p.Previous, pages-steps)
			}
			if steps < test.minSteps {
				t.Errorf("went back %d pages, want at least %d", steps, test.minSteps)
			}
		})
	}
}

func FuzzPager(f *testing.F) {
	f.Add("page=2&after=a")
	f.Add("page=2")
	f.Add("page=-1&after=&after=%00")
	f.Add("page=99999999999999999999&after=a")
	f.Fuzz(func(t *testing.T, text string) {
		query, _ := url.ParseQuery(text)
		p := newPager("/console/objects?bucket=b", query, "next")
		if pageNumber(query) < 1 || position(queryOf(t, p.Next)) != "next" {
			t.Fatalf("%q gives %+v", text, p)
		}
	})
}
