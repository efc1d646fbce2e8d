package s3

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// The read deadline is renewed, and the engine sees progress, only between two reads.
func TestAReadDoesNotWaitForTheEndOfALongChunk(t *testing.T) {
	for framing, want := range map[string]int{
		"Transfer-Encoding: chunked\r\n\r\n100000\r\n": chunkedRead,
		"Content-Length: 1048576\r\n\r\n":              4 * chunkedRead,
	} {
		// To read beyond what has arrived is an error here, and would block on a socket.
		arrived := "PUT /b/k HTTP/1.1\r\nHost: h\r\n" + framing + strings.Repeat("x", 4*chunkedRead)
		r, err := http.ReadRequest(bufio.NewReaderSize(strings.NewReader(arrived), len(arrived)))
		if err != nil {
			t.Fatal(err)
		}
		body := &bodyReader{body: r.Body, idle: time.Minute,
			w: newResponseWriter(httptest.NewRecorder(), r, time.Minute)}
		if n, err := body.Read(make([]byte, 1<<20)); n != want || err != nil {
			t.Errorf("%q: read %d bytes, want %d: %v", framing, n, want, err)
		}
	}
}
