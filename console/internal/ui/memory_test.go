package ui

import (
	"errors"
	"html/template"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
)

func TestOfTwoRequestsThatOutgrowTheBudgetOneFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := NewBudget(100)
		first, second := budget.Reserve(t.Context(), "alice"), budget.Reserve(t.Context(), "bob")
		if err := errors.Join(first.Grow(40), second.Grow(40)); err != nil {
			t.Fatal(err)
		}
		grown := make(chan error, 1)
		go func() { grown <- first.Grow(30) }()
		synctest.Wait()
		if err := second.Grow(30); !errors.Is(err, errBusy) {
			t.Errorf("the second request got %v", err)
		}
		if err := second.Grow(1); !errors.Is(err, errBusy) {
			t.Errorf("the second request's error page got %v", err)
		}
		second.Release()
		if err := <-grown; err != nil {
			t.Errorf("the first request got %v", err)
		}
	})
}

func TestAPageEscapesALongFieldOnlyWithTheMemoryForIt(t *testing.T) {
	for name, c := range map[string]struct {
		field string
		fits  bool
	}{"letters": {strings.Repeat("a", 100<<10), true}, "quotes": {strings.Repeat(`"`, 100<<10), false}} {
		escaped := false
		page := template.Must(template.New("layout.html").Funcs(template.FuncMap{
			"field": func() string {
				escaped = true
				return c.field
			}}).Parse("{{field}}"))
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, Root, http.NoBody)
		r.PostForm = url.Values{"document": {c.field}}
		call := &Call{W: httptest.NewRecorder(), R: r, Backend: &Backend{}, Memory: NewBudget(1<<20).Reserve(t.Context(), "alice"),
			Site: &Site{pages: map[string]func() (*template.Template, error){"page.html": func() (*template.Template, error) { return page, nil }}}}
		if err := call.Render("page.html", "", nil); (err == nil) != c.fits || escaped != c.fits {
			t.Errorf("%s: %v, and escaped is %t", name, err, escaped)
		}
	}
}
