package copier

import (
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"net/http"
	"strconv"
)

// Replication runs inside a node, with hundreds of requests in flight to a store that someone else
// may control. So no response may be much larger than its request can need, and every listing ends.
// Decoding turns an empty element into hundreds of bytes, so a page's elements are counted too.
const (
	smallDocumentBytes = 64 << 10 // of a setting, tags, an error, or the headers of a response
	entryBytes         = 5 << 10  // a URL-encoded key takes up to 3 KiB
	entryElements      = 32       // in an entry, and in a page besides its entries
	maxListingPages    = 1000
)

type pagesKey struct{}

// listingContext returns the context for the consecutive requests of one listing. minio-go follows
// empty pages without returning, so only the transport can end such a loop.
func (s *Store) listingContext(ctx context.Context) context.Context {
	if !s.transport.bounded {
		return ctx
	}
	return context.WithValue(ctx, pagesKey{}, map[string]bool{})
}

// countPage fails if a listing asks for a page again, or for too many.
func countPage(r *http.Request) error {
	seen, ok := r.Context().Value(pagesKey{}).(map[string]bool)
	if !ok {
		return nil
	}
	page := Digest(r.URL.RawQuery)
	switch {
	case seen[page]:
		return Permanentf("the listing's markers do not advance")
	case len(seen) == maxListingPages:
		return Permanentf("the listing exceeds %d pages", maxListingPages)
	}
	seen[page] = true
	return nil
}

// boundResponse replaces a body by a copy in memory, or closes it and fails. Replication reads no
// object data from its destination.
func boundResponse(r *http.Request, resp *http.Response) error {
	defer resp.Body.Close()
	query, refused := r.URL.Query(), resp.StatusCode >= http.StatusMultipleChoices
	listing, entries := query.Has("encoding-type") && !refused, 0
	if listing || (r.URL.Path == "/" && !refused) { // Check lists the buckets
		if entries, _ = strconv.Atoi(query.Get("max-keys")); entries == 0 {
			entries = pageEntries
		}
	}
	limit := smallDocumentBytes + entries*entryBytes
	doc, err := io.ReadAll(io.LimitReader(resp.Body, int64(limit)+1))
	switch resp.Body = io.NopCloser(bytes.NewReader(doc)); {
	case refused:
		return nil // the status is enough
	case len(doc) > limit:
		return Permanentf("the response exceeds %d bytes", limit)
	case listing && !fitsPage(doc, entries):
		return Permanentf("the listing exceeds the %d entries that were requested", entries)
	}
	return err
}

// fitsPage reports whether a document has at most the elements of a page with that many entries.
func fitsPage(doc []byte, entries int) bool {
	children := entries + entryElements
	elements := (entries + 1) * entryElements
	depth := 0
	for d := xml.NewDecoder(bytes.NewReader(doc)); children >= 0 && elements >= 0; {
		token, err := d.RawToken()
		if err != nil {
			return true // the caller's decoder stops here too
		}
		switch token.(type) {
		case xml.StartElement:
			elements--
			depth++
			if depth == 2 {
				children--
			}
		case xml.EndElement:
			depth--
		}
	}
	return false
}
