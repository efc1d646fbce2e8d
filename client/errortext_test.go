package client

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAnErrorWithoutAnS3CodeSaysSo(t *testing.T) {
	const hint = ": the response is not an S3 error; check that the endpoint is the S3 port, and any proxy before it"
	for body, want := range map[string]string{
		`{"kind": "not_implemented"}`: "501 Not Implemented" + hint, // the admin port
		"":                            "501 Not Implemented" + hint,
		"<Error><Code>NotImplemented</Code><Message>No.</Message></Error>": "501 NotImplemented: No.",
	} {
		w := httptest.NewRecorder()
		http.Error(w, body, http.StatusNotImplemented)
		response := w.Result()
		if got := failure(response).Error(); got != want {
			t.Errorf("%q: got %q, want %q", body, got, want)
		}
		response.Body.Close()
	}
}
