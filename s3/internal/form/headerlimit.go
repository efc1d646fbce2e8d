package form

import (
	"bytes"
	"io"

	"objstore/s3/apierr"
)

// maxHeaderLines bounds the header of one part. Browsers send two lines.
const maxHeaderLines = 16

// headerLimit passes a form on until a part's header has too many lines. mime/multipart accepts
// 10,000, which take 25 times their length in memory while the sender is still unknown.
type headerLimit struct {
	io.Reader
	delimiter string // the line that starts a part
	line      []byte // so far
	lines     int    // of the current header, with its delimiter; 0 outside a header
}

func (h *headerLimit) Read(p []byte) (int, error) {
	n, err := h.Reader.Read(p)
	for piece := range bytes.Lines(p[:n]) {
		h.line = append(h.line, piece...)
		if piece[len(piece)-1] != '\n' {
			break
		}
		switch {
		case string(h.line) == "\r\n" || string(h.line) == "\n":
			h.lines = 0
		case h.lines > maxHeaderLines:
			return 0, apierr.Errorf(apierr.MalformedPOSTRequest,
				"A part of the form has too many header lines. The limit is %d.", maxHeaderLines)
		case h.lines > 0 || h.startsPart():
			h.lines++
		}
		h.line = h.line[:0]
	}
	return n, err
}

func (h *headerLimit) startsPart() bool {
	rest, ok := bytes.CutPrefix(h.line, []byte(h.delimiter))
	return ok && len(bytes.TrimSpace(rest)) == 0
}
