package console

import (
	"regexp"
	"testing"

	"objstore/e2e/internal/browser"
)

// checkFitsAPhone fails if the page or a table needs scrolling sideways, or if a cell is squeezed or
// has lost its heading. The matrix of paths is square, and may scroll.
func checkFitsAPhone(t *testing.T, b *browser.Browser) {
	t.Helper()
	b.AtWidth(browser.PhoneWidth, func() {
		faults := browser.Eval[[]string](b, `() => {
			const all = (selector) => [...document.querySelectorAll(selector)];
			const wide = all("html, .scroll:not(:has(.matrix))").filter((box) => box.scrollWidth > box.clientWidth);
			const squeezed = all("td.cause").filter((cell) => cell.offsetWidth < 200);
			const unnamed = all("td.number").filter((cell) => !cell.closest("table").tHead.checkVisibility() &&
				!/^"\w/.test(getComputedStyle(cell, "::before").content));
			return [...wide, ...squeezed, ...unnamed].map((e) => e.tagName + " " + e.innerText.slice(0, 60));
		}`)
		if len(faults) > 0 {
			t.Errorf("on a phone, these parts of %q do not fit: %q", b.Text("h1"), faults)
		}
	})
}

// internalWords matches what a console's user cannot act on: a flag of the command line, the number of
// a method or of a node, Go's word for a timeout, and the host of the console's own requests.
var internalWords = regexp.MustCompile(`.*(--endpoint|[Mm]ethod \d|[Nn]ode \d+(:|,| [^(])|context deadline|http://127\.0\.0\.1:\s).*`)

func checkPlainMessages(t *testing.T, b *browser.Browser) {
	t.Helper()
	if lines := internalWords.FindAllString(b.Text("main"), -1); len(lines) > 0 {
		t.Errorf("the page %q shows %q", b.Text("h1"), lines)
	}
}
