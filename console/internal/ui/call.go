package ui

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

// writeTimeout bounds the sending of a page. It starts when the page is ready, because an upload or an action may have taken long.
const writeTimeout = time.Minute

// Viewer is a signed-in user.
type Viewer struct {
	User, UserID      string
	AccessKey, Secret string
	CSRFToken         string
	// These are set after single sign-on. The key is then that of a role's session, which ends at Expires.
	Token, Role, Person string
	Expires             time.Time
	// Can reports whether the user's policies allow an action. It only decides what a page offers; the API decides what happens.
	Can func(action, bucket, key string) bool
	// SwapNotice stores a message for the user's next page, and returns the previous one.
	SwapNotice func(string) string
}

// Call is one request from a browser.
type Call struct {
	W       http.ResponseWriter
	R       *http.Request
	Site    *Site
	Backend *Backend
	Section string       // the name of the route's section
	Viewer  *Viewer      // nil before sign-in
	Memory  *Reservation // nil before sign-in, when all forms and pages are small

	// Problem is shown at the top of the page that Render sends, and sets its status. A handler sets it to show a form again.
	Problem error
	// Outage is set by NoteOutage. Further reads for the same page would wait just as long to fail, so they should return it.
	Outage error
}

// NoteOutage sets Outage if err says that the cluster could not answer.
func (c *Call) NoteOutage(err error) {
	if err != nil && StatusOf(err) >= http.StatusInternalServerError && StatusOf(err) != http.StatusNotImplemented {
		c.Outage = err
	}
}

// Admin returns a client of the admin API that acts as the viewer.
func (c *Call) Admin() *admin.Client {
	return admin.NewTransportClient(handlerTransport{c, c.Backend.Admin}, "http://"+localHost, c.Viewer.AccessKey, c.Viewer.Secret, c.Backend.Region).
		WithSessionToken(c.Viewer.Token)
}

// Query returns a parameter of the URL. Object keys must travel in the URL, because a browser changes line breaks in form fields.
func (c *Call) Query(name string) string { return c.R.URL.Query().Get(name) }

// Field returns a field of the posted form, without surrounding white space.
func (c *Call) Field(name string) string { return strings.TrimSpace(c.R.PostForm.Get(name)) }

// Text returns a text area of the posted form. It undoes the browser's conversion of line breaks,
// which would count toward a size limit.
func (c *Call) Text(name string) string {
	return strings.ReplaceAll(c.R.PostForm.Get(name), "\r\n", "\n")
}

// View is the data of a page's template.
type View struct {
	Title string
	Data  any        // the handler's own
	Form  url.Values // what was posted, so that a refused form keeps its input

	Node, Version   string
	User, CSRFToken string // empty before sign-in
	Role, Person    string // after single sign-on
	Notice, Problem string
	Navigation      []Link
	Stylesheet      string // of the section, or ""

	Posted bool              // The page answers a form.
	Peers  map[string]string // This is Backend.Peers, for those who may list the nodes.

	viewer *Viewer
}

// Link is an entry of the navigation.
type Link struct {
	Title, Path string
	Current     bool
}

// Can is [Viewer.Can] for an action without a resource.
func (v *View) Can(action string) bool { return v.viewer.Can(action, "", "") }

// Navigation returns the sections that the viewer may see.
func (c *Call) Navigation() []Link {
	var links []Link
	for _, s := range c.Site.sections {
		if c.Viewer != nil && s.Title != "" && (s.Action == "" || c.Viewer.Can(s.Action, "", "")) {
			links = append(links, Link{s.Title, s.Path, s.Name == c.Section})
		}
	}
	return links
}

// Render sends a page. file is the name of its template.
func (c *Call) Render(file, title string, data any) error {
	parse := c.Site.pages[file]
	if parse == nil {
		return fmt.Errorf("the console has no page %s", file)
	}
	page, err := parse()
	if err != nil {
		return err
	}
	view := &View{Title: title, Data: data, Form: c.R.PostForm, Node: c.Backend.Node, Version: c.Backend.Version, Navigation: c.Navigation(), viewer: c.Viewer}
	view.Posted = c.R.Method == http.MethodPost
	if _, ok := c.Site.static[c.Section+".css"]; ok {
		view.Stylesheet = c.Section + ".css"
	}
	if c.Viewer != nil {
		view.User, view.CSRFToken = c.Viewer.User, c.Viewer.CSRFToken
		view.Role, view.Person = c.Viewer.Role, c.Viewer.Person
		if c.Backend.Peers != nil && view.Can("admin:GetInfo") {
			view.Peers = c.Backend.Peers()
		}
		if !c.IsRefresh() {
			view.Notice = c.Viewer.SwapNotice("")
		}
	}
	status := http.StatusOK
	if c.Problem != nil {
		view.Problem, status = c.Message(c.Problem), StatusOf(c.Problem)
	}
	html := c.NewBuffer()
	if err := html.reserve(longestEscaped(c.R.PostForm)); err != nil {
		return err
	}
	if err := page.ExecuteTemplate(html, "layout.html", view); err != nil {
		return err
	}
	c.Send(status, "text/html; charset=utf-8", html.Bytes())
	return nil
}

// IsRefresh reports whether console.js asks for the page, to update its live parts.
func (c *Call) IsRefresh() bool { return c.R.Header.Get("X-Console-Refresh") != "" }

func (c *Call) renewWriteDeadline() {
	_ = http.NewResponseController(c.W).SetWriteDeadline(time.Now().Add(writeTimeout)) // a test's recorder has no deadlines
}

// Send sends a complete response.
func (c *Call) Send(status int, contentType string, body []byte) {
	c.renewWriteDeadline()
	c.W.Header().Set("Content-Type", contentType)
	c.W.WriteHeader(status)
	_, _ = c.W.Write(body) // the browser may have gone
}

// Redirect ends an action. The browser loads target, which shows the notice.
func (c *Call) Redirect(target, notice string) error {
	if notice != "" {
		c.Viewer.SwapNotice(notice)
	}
	c.renewWriteDeadline()
	http.Redirect(c.W, c.R, target, http.StatusSeeOther)
	return nil
}

// Fail sends the error page.
func (c *Call) Fail(err error) {
	c.Problem, c.R.PostForm = err, nil
	page, again := "error.html", ""
	if StatusOf(err) == http.StatusServiceUnavailable && !errors.Is(err, errBusy) {
		page = "unavailable.html"
	}
	if c.R.Method == http.MethodGet { // a link cannot repeat a form
		again = c.R.URL.RequestURI()
	}
	if failure := c.Render(page, http.StatusText(StatusOf(err)), again); failure != nil {
		http.Error(c.W, failure.Error(), StatusOf(failure))
	}
}

// Message returns an error's text for the user.
func (c *Call) Message(err error) string {
	if e, ok := errors.AsType[*Error](err); ok && errors.As(err, new(*url.Error)) {
		return e.Message // without the request that admin.Client names
	}
	return strings.TrimPrefix(oerr.Message(err), "http://"+localHost+": ")
}

// Error is a refusal with an HTTP status: the console's own, or one of the S3 API.
type Error struct {
	Status  int
	Code    string // of S3, such as NoSuchKey
	Message string
}

func (e *Error) Error() string { return cmp.Or(e.Message, e.Code, http.StatusText(e.Status)) }

// Invalid returns the error for bad input. The message names the cause and the fix.
func Invalid(format string, args ...any) error {
	return &Error{Status: http.StatusBadRequest, Message: fmt.Sprintf(format, args...)}
}

// StatusOf returns the HTTP status of an error.
func StatusOf(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status
	}
	return admin.HTTPStatus(err)
}
