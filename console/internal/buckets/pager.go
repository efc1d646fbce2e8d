package buckets

import (
	"net/url"
	"strconv"

	"github.com/dustin/go-humanize"

	"objstore/console/internal/ui"
)

// pageSize is the number of rows on a page.
const pageSize = 100

// maxTrail bounds the bytes that earlier positions add to a URL. Proxies commonly refuse URLs over 8 KiB.
const maxTrail = 3500

// position returns the place after which the query's page starts, or "" for the first page.
func position(query url.Values) string {
	if trail := query["after"]; len(trail) > 0 {
		return trail[len(trail)-1]
	}
	return ""
}

// newPager returns the links of the page that query names. first is the first page's URL, which has a query. next is the next page's
// position or "".
//
// S3 lists only forwards, so a URL carries a trail: the parameter "after" has the positions at which earlier pages start,
// and last that of the page itself. The first page has none. A long trail loses its oldest positions; going back
// that far leaves only the link to the first page.
func newPager(first string, query url.Values, next string) ui.Pager {
	number, trail := pageNumber(query), query["after"]
	p := ui.Pager{Label: "Page " + humanize.Comma(int64(number))}
	if len(trail) > 0 {
		p.First = first
	}
	if len(trail) > 1 || number == 2 {
		p.Previous = pageURL(first, number-1, trail[:len(trail)-1])
	}
	if next != "" {
		p.Next = pageURL(first, number+1, append(trail[:len(trail):len(trail)], next))
	}
	return p
}

func pageNumber(query url.Values) int {
	number, _ := strconv.ParseInt(query.Get("page"), 10, 32) // an edited URL only gets a wrong label
	if len(query["after"]) == 0 {
		return 1
	}
	return max(int(number), len(query["after"])+1)
}

// samePage returns the URL of the query's page in the listing that starts at first.
func samePage(first string, query url.Values) string {
	return pageURL(first, pageNumber(query), query["after"])
}

func pageURL(first string, number int, trail []string) string {
	if len(trail) == 0 {
		return first
	}
	kept, size := 0, 0
	for ; kept < len(trail); kept++ {
		size += len("&after=") + len(url.QueryEscape(trail[len(trail)-1-kept]))
		if size > maxTrail && kept >= 2 { // two positions always allow one step back
			break
		}
	}
	return first + "&" + url.Values{"page": {strconv.Itoa(number)}, "after": trail[len(trail)-kept:]}.Encode()
}
