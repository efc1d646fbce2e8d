package access

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"objstore/cmd/objstore/internal/console/ui"
)

const (
	pageSize       = 50
	maxCellNames   = 3
	maxSuggestions = 1000 // of a text input; other names can still be typed
)

// pager describes the part of a list that a page shows.
type pager struct {
	Filter             string
	First, Last, Total int    // First and Last count from 1
	Previous, Next     string // addresses; "" if there is no such page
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
	pages := (len(items) + pageSize - 1) / pageSize
	number, _ := strconv.Atoi(query.Get("page")) // anything else is the first page
	number = max(1, min(number, pages))
	p.First, p.Last, p.Total = (number-1)*pageSize+1, min(number*pageSize, len(items)), len(items)
	address := func(n int) string {
		return ui.URL(page, "name", query.Get("name"), "filter", p.Filter, "page", strconv.Itoa(n))
	}
	if number > 1 {
		p.Previous = address(number - 1)
	}
	if number < pages {
		p.Next = address(number + 1)
	}
	return items[p.First-1 : p.Last], p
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
