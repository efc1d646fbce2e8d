package transfer

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"objstore/console/internal/ui"
	"objstore/internal/base/parse"
)

const maxLinkLifetime = 7 * 24 * time.Hour // the limit of Signature Version 4

type shareView struct {
	Bucket, Key, Version string
	Folder               string
	Lifetime, Endpoint   string // as typed
	Link                 string // "" if the input was refused
	Expires              time.Time
	Shortened            bool // the viewer's session ends before the lifetime would
	Loopback             bool // the link works only on the machine that opens it
	DotSegment           bool // the key has a part "." or "..", which clients remove from a URL
}

// share shows a presigned URL. Signing one stores nothing.
func share(c *ui.Call) error {
	req, err := readRequest(c, http.MethodHead)
	if err != nil {
		return err
	}
	if _, err := c.S3(req, nil); err != nil { // the link would fail in the same way
		return &ui.Error{Status: ui.StatusOf(err), Message: "This object cannot be shared: " + c.Message(err)}
	}
	view := &shareView{Bucket: req.Bucket, Key: req.Key, Version: c.Query("version"), Folder: req.Key[:strings.LastIndex(req.Key, "/")+1],
		Lifetime: cmp.Or(c.Field("lifetime"), "1 day"), Endpoint: cmp.Or(c.Field("endpoint"), c.Backend.S3URL(c.R))}
	c.Problem = view.sign(c, req)
	return c.Render("share.html", "Share "+req.Key, view)
}

func (v *shareView) sign(c *ui.Call, req *ui.S3Request) error {
	lifetime, err := parse.DurationIn(time.Second, maxLinkLifetime)(v.Lifetime)
	if err != nil {
		return ui.Invalid("Valid for: %v.", err)
	}
	endpoint, err := parseEndpoint(v.Endpoint)
	if err != nil {
		return ui.Invalid("S3 address: %v.", err)
	}
	if left := time.Until(c.Viewer.Expires).Truncate(time.Second); c.Viewer.Token != "" && left < lifetime {
		lifetime, v.Shortened = max(left, time.Second), true
	}
	// A browser then saves the object instead of rendering it beside the console, on the same host.
	req.Query.Set("response-content-disposition", disposition(req.Key))
	v.Link, v.Expires = c.Presign(endpoint, req, lifetime), time.Now().Add(lifetime)
	v.Loopback = ui.IsLoopback(endpoint.Hostname())
	v.DotSegment = slices.ContainsFunc(strings.Split(req.Key, "/"), func(part string) bool { return part == "." || part == ".." })
	return nil
}

// parseEndpoint returns an endpoint in the form in which a browser sends its Host header, which the signature covers.
func parseEndpoint(text string) (*url.URL, error) {
	text, err := parse.Endpoint("9000")(text)
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(strings.ToLower(text))
	if err != nil {
		return nil, err
	}
	u.Host = strings.TrimSuffix(u.Host, map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
	return u, nil
}
