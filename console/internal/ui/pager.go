package ui

import (
	"fmt"
	"strconv"

	"github.com/dustin/go-humanize"
)

// Pager is the data of the template "pager". A link is empty if there is no such page.
type Pager struct {
	Label                 string // names the current page
	First, Previous, Next string
}

// Paginate returns the page of items that has a number, or the nearest one. link returns the address of a page.
func Paginate[T any](items []T, size int, number string, link func(number string) string) ([]T, Pager) {
	pages := (len(items) + size - 1) / size
	n, _ := strconv.Atoi(number) // anything else is the first page
	n = max(1, min(n, pages))
	from, to := (n-1)*size, min(n*size, len(items))
	p := Pager{Label: fmt.Sprintf("%s–%s of %s", humanize.Comma(int64(from+1)), humanize.Comma(int64(to)), humanize.Comma(int64(len(items))))}
	if n > 1 {
		p.First, p.Previous = link("1"), link(strconv.Itoa(n-1))
	}
	if n < pages {
		p.Next = link(strconv.Itoa(n + 1))
	}
	return items[from:to], p
}
