package buckets

import (
	"net/url"
	"strconv"
	"strings"
	"testing"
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
			visit := func(link string, number int) pager {
				query := queryOf(t, link)
				p := newPager(first, query, startOf(number+1))
				if p.Number != number || number > 1 && (position(query) != startOf(number) || p.First != first) || len(link) > test.maxLength {
					t.Fatalf("page %d has the number %d and the URL %s", number, p.Number, link)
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
			for p.Number < pages {
				if p = visit(p.Next, p.Number+1); p.Number == 2 && p.Previous != first {
					t.Fatalf("the second page goes back to %q", p.Previous)
				}
			}
			for p.Previous != "" {
				p = visit(p.Previous, p.Number-1)
			}
			if steps := pages - p.Number; steps < test.minSteps {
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
		p := newPager("/console/buckets", query, "next")
		if p.Number < 1 || position(queryOf(t, p.Next)) != "next" {
			t.Fatalf("%q gives %+v", text, p)
		}
	})
}
