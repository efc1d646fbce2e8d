// Package browser drives headless Chromium in tests. Every method fails the test if it cannot do its job in time. Selectors
// are CSS selectors.
//
// The environment variable SCREENSHOTS names a folder for screenshots. BROWSER_TIMEOUT, such as 30s, shortens the wait for each step.
package browser

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"objstore/internal/test/patience"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

const width, height = 1280, 800

// PhoneWidth is the width of a common phone's screen, in CSS pixels.
const PhoneWidth = 390

// Browser is one Chromium with one tab and an empty profile.
type Browser struct {
	t         *testing.T
	ctx       context.Context //nolint:containedctx // chromedp identifies a tab by its context
	downloads string
	timeout   time.Duration // of one step

	mu struct {
		sync.Mutex
		faults  []string
		dismiss bool
	}
}

// Start starts a browser that ends with the test. It accepts every confirmation. The test fails if a page throws an exception,
// breaks its content security policy or opens an alert. The browser reaches only loopback, and the given addresses of the test's own
// network namespaces. NAME.test is a name for 127.0.0.1 that does not look local.
func Start(t *testing.T, addresses ...string) *Browser {
	t.Helper()
	testenv.RequireE2E(t)
	hosts := strings.Join(append([]string{"MAP *.test 127.0.0.1, MAP * ~NOTFOUND", "127.*", "localhost"}, addresses...), ", EXCLUDE ")
	options := slices.Concat(chromedp.DefaultExecAllocatorOptions[:], []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(findChromium(t)), chromedp.StartTimeout(patience.Limit), chromedp.DisableGPU, chromedp.IgnoreCertErrors,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", hosts), chromedp.Flag("disable-back-forward-cache", true),
	})
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium does not start as root otherwise
	}
	b := &Browser{t: t, downloads: t.TempDir(), timeout: patience.Limit}
	if timeout, err := time.ParseDuration(os.Getenv("BROWSER_TIMEOUT")); err == nil {
		b.timeout = timeout
	}
	allocator, stopAllocator := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), options...)
	ctx, stop := chromedp.NewContext(allocator)
	b.ctx = ctx
	t.Cleanup(func() {
		stop()
		stopAllocator()
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, fault := range b.mu.faults {
			t.Errorf("in the browser: %s", fault)
		}
	})
	b.check("start Chromium", chromedp.Listen(ctx, b.observe))
	_, err := chromedp.CallBrowser(ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: b.downloads})
	b.check("allow downloads", err)
	b.do("set the size", chromedp.EmulateViewport(width, height))
	return b
}

func findChromium(t *testing.T) string {
	t.Helper()
	// The headless shell has the same engine, and spends no CPU time on the browser's own interface.
	for _, name := range []string{"chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	testenv.Missing(t, "chromium is not on the PATH; run scripts/test-tools")
	return ""
}

// observe receives the tab's events. It must not wait for the browser.
func (b *Browser) observe(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		details, _ := json.Marshal(e.ExceptionDetails) //nolint:errchkjson // it came from JSON
		b.mu.faults = append(b.mu.faults, string(details))
	case *log.EventEntryAdded:
		if strings.Contains(e.Entry.Text, "Content Security Policy") {
			b.mu.faults = append(b.mu.faults, e.Entry.Text)
		}
	case *page.EventJavascriptDialogOpening:
		if e.Type == page.DialogTypeAlert {
			b.mu.faults = append(b.mu.faults, "alert: "+e.Message)
		}
		answer := page.HandleJavaScriptDialogParams{Accept: !b.mu.dismiss}
		b.mu.dismiss = false
		go chromedp.Call(b.ctx, page.HandleJavaScriptDialog, answer) //nolint:errcheck // the step that opened the dialog then times out
	}
}

// DismissNextDialog answers the next confirmation with Cancel.
func (b *Browser) DismissNextDialog() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.dismiss = true
}

func (b *Browser) check(step string, err error) {
	b.t.Helper()
	if err != nil {
		ctx, cancel := context.WithTimeout(b.ctx, 10*time.Second)
		defer cancel()
		text, _ := chromedp.Run(ctx, chromedp.Evaluate[string](`location.href + "\n" + document.body.innerText`))
		b.t.Fatalf("%s: %v\nthe page: %.3000s", step, err, text)
	}
}

func run[T any](b *Browser, step string, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, b.timeout)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	b.check(step, err)
	return result
}

func (b *Browser) do(step string, actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	run(b, step, chromedp.Steps(actions...))
}

// navigate runs an action that loads a page, and returns the page's HTTP status.
func (b *Browser) navigate(step string, action chromedp.Action[chromedp.Void]) int {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, b.timeout)
	defer cancel()
	response, err := chromedp.RunResponse(ctx, action)
	b.check(step, err)
	return int(response.Status)
}

// Open loads a URL, and returns the HTTP status.
func (b *Browser) Open(url string) int {
	b.t.Helper()
	return b.navigate("open "+url, chromedp.Navigate(url))
}

// Follow clicks a link or a button that loads a page, and returns the HTTP status.
func (b *Browser) Follow(selector string) int {
	b.t.Helper()
	return b.navigate("follow "+selector, chromedp.Click(chromedp.CSS(selector)))
}

// Click clicks an element that does not load a page.
func (b *Browser) Click(selector string) {
	b.t.Helper()
	b.do("click "+selector, chromedp.Click(chromedp.CSS(selector)))
}

// TabTo presses the Tab key until a matching element has the focus.
func (b *Browser) TabTo(selector string) {
	b.t.Helper()
	b.Until("the focus is on "+selector, func() bool {
		b.do("press Tab", chromedp.KeyEvent("\t"))
		return b.Count(selector+":focus") > 0
	})
}

// AtWidth calls check while the window has another width, in CSS pixels.
func (b *Browser) AtWidth(pixels int64, check func()) {
	b.t.Helper()
	b.do("set the size", chromedp.EmulateViewport(pixels, height))
	check()
	b.do("set the size", chromedp.EmulateViewport(width, height))
}

// Fill sets the value of an input, a text area or a select element.
func (b *Browser) Fill(selector, value string) {
	b.t.Helper()
	Eval[bool](b, `(selector, value) => {
		const field = document.querySelector(selector);
		field.value = value;
		return field.dispatchEvent(new Event("change", {bubbles: true}));
	}`, selector, value)
}

// ChooseFiles selects files in a file input.
func (b *Browser) ChooseFiles(selector string, paths ...string) {
	b.t.Helper()
	b.do("choose files in "+selector, chromedp.SetUploadFiles(chromedp.CSS(selector), paths))
}

// DropFiles drags files and folders onto the page.
func (b *Browser) DropFiles(paths ...string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, b.timeout)
	defer cancel()
	data := &input.DragData{Items: []*input.DragDataItem{}, Files: paths, DragOperationsMask: 1} // copy
	for _, event := range []input.DispatchDragEventType{"dragEnter", "dragOver", "drop"} {
		_, err := chromedp.Call(ctx, input.DispatchDragEvent, input.DispatchDragEventParams{Type: event, X: width / 2, Y: height / 2, Data: data})
		b.check("drop files", err)
	}
}

// Back loads the previous page again.
func (b *Browser) Back() {
	b.t.Helper()
	b.navigate("go back", chromedp.NavigateBack())
}

// SignIn signs in to the console of an admin endpoint, such as http://127.0.0.1:9001.
func (b *Browser) SignIn(endpoint, accessKey, secretKey string) {
	b.t.Helper()
	b.Open(endpoint + "/console/sign-in")
	b.Fill("[name=access-key]", accessKey)
	b.Fill("[name=secret-key]", secretKey)
	b.Follow(".sign-in button")
	if b.Count("#sign-out") == 0 {
		b.t.Fatalf("the sign-in failed: %s", b.Text("main"))
	}
}

// Eval calls a JavaScript function in the page, and returns its result. It waits for a promise.
func Eval[T any](b *Browser, function string, args ...any) T {
	b.t.Helper()
	list, err := json.Marshal(append([]any{}, args...))
	b.check("encode arguments", err)
	return run(b, "evaluate "+function, chromedp.Evaluate[T](fmt.Sprintf("(%s)(...%s)", function, list), chromedp.EvalAwaitPromise))
}

const textsScript = `(selector) => [...document.querySelectorAll(selector)].map((e) => (e.innerText ?? e.textContent).trim())`

// Texts returns the visible text of each matching element.
func (b *Browser) Texts(selector string) []string {
	b.t.Helper()
	return Eval[[]string](b, textsScript, selector)
}

// Text returns the visible text of all matching elements, one after another.
func (b *Browser) Text(selector string) string {
	b.t.Helper()
	return strings.Join(b.Texts(selector), "\n")
}

// Count returns the number of matching elements.
func (b *Browser) Count(selector string) int {
	b.t.Helper()
	return len(b.Texts(selector))
}

// Await waits, without reloading the page, until a matching element contains the text.
func (b *Browser) Await(selector, text string) {
	b.t.Helper()
	quoted, err := json.Marshal(selector)
	b.check("encode the selector", err)
	b.poll(fmt.Sprintf("wait for %q in %s", text, selector), func(ctx context.Context) bool {
		texts, err := chromedp.Run(ctx, chromedp.Evaluate[[]string](fmt.Sprintf("(%s)(%s)", textsScript, quoted)))
		return err == nil && slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(s, text) }) // it fails while a page loads
	})
}

// Until waits for a condition outside the browser.
func (b *Browser) Until(what string, done func() bool) {
	b.t.Helper()
	b.poll("wait until "+what, func(context.Context) bool { return done() })
}

func (b *Browser) poll(step string, done func(context.Context) bool) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, b.timeout)
	defer cancel()
	if !testwait.Poll(ctx, b.timeout, 50*time.Millisecond, func() bool { return done(ctx) }) {
		b.check(step, cmp.Or(ctx.Err(), context.DeadlineExceeded))
	}
}

// Download clicks a link, and returns the name and the contents of the file that the browser saves.
func (b *Browser) Download(selector string) (name string, content []byte) {
	b.t.Helper()
	b.Click(selector)
	b.poll("download "+selector, func(context.Context) bool {
		entries, err := os.ReadDir(b.downloads)
		if err != nil || len(entries) != 1 {
			return false
		}
		name = entries[0].Name()
		return !strings.HasSuffix(name, ".crdownload") && !strings.HasPrefix(name, ".")
	})
	path := filepath.Join(b.downloads, name)
	content, err := os.ReadFile(path)
	b.check("read the download", err)
	b.check("remove the download", os.Remove(path))
	return name, content
}

// Screenshot saves the whole page if SCREENSHOTS names a folder: as NAME.png, NAME-dark.png and NAME-phone.png.
func (b *Browser) Screenshot(name string) {
	b.t.Helper()
	folder := os.Getenv("SCREENSHOTS")
	if folder == "" {
		return
	}
	b.check("create the folder", os.MkdirAll(folder, 0o750))
	for _, variant := range []struct {
		suffix, scheme string
		width          int64
	}{{"-dark", "dark", width}, {"-phone", "light", PhoneWidth}, {"", "light", width}} {
		_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia,
			emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: variant.scheme}}})
		b.check("set the color scheme", err)
		b.do("set the size", chromedp.EmulateViewport(variant.width, height))
		image := run(b, "take a screenshot", chromedp.FullScreenshot(100))
		b.check("save the screenshot", os.WriteFile(filepath.Join(folder, name+variant.suffix+".png"), image, 0o600))
	}
}
