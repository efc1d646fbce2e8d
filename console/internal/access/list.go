package access

import (
	"net/url"
	"slices"
	"strings"

	"objstore/console/internal/ui"
)

const (
	pageSize       = 50
	maxCellNames   = 3
	maxSuggestions = 1000 // of a text input; other names can still be typed
)

// listPage is the data of the template "access-list".
type listPage struct {
	frame
	Pager pager
	Rows  any // for the page's template "rows"
}

// pager describes the part of a list that a page shows.
type pager struct {
	ui.Pager
	Filter string
	Total  int // of the items that match Filter
}

// paginate returns the items that the parameters "filter" and "page" select. An item matches if each word of the filter
// is in its text. A page number beyond the end selects the last page.
func paginate[T any](page string, query url.Values, items []T, text func(T) []string) ([]T, pager) {
	p := pager{Filter: strings.TrimSpace(query.Get("filter"))}
	if words := strings.Fields(strings.ToLower(p.Filter)); len(words) > 0 {
		items = slices.DeleteFunc(slices.Clone(items), func(item T) bool {
			all := strings.ToLower(strings.Join(text(item), " "))
			return slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(all, word) })
		})
	}
	p.Total = len(items)
	items, p.Pager = ui.Paginate(items, pageSize, query.Get("page"), func(number string) string {
		return ui.URL(page, "name", query.Get("name"), "filter", p.Filter, "page", number)
	})
	return items, p
}

// nameList is the start of a list of names, for a table cell.
type nameList struct {
	Page  string // that the names link to; "" for plain text
	Names []string
	More  int
}

func shorten(page string, names []string) nameList {
	n := min(len(names), maxCellNames)
	return nameList{page, names[:n], len(names) - n}
}
