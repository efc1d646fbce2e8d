package apierr

import (
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
)

// The pauses that a refused client is asked for, in seconds.
const (
	firstPause = 1 // as long as a node remembers that it could not load a key
	lastPause  = 4 // with its random part, the most that every SDK honours
)

// SetRetryAfter tells a client when to repeat its request. request holds that request's headers, and may be nil.
//
// Under their rules of 2026, the AWS SDKs make three attempts within 150 ms, and most ignore Retry-After.
// They wait for x-amz-retry-after, in milliseconds, up to 5 s beyond their own pause. It replaces their random
// pause, so it must be random itself, or requests that were refused together return together. The pause before
// the last attempt is longer, so that it also outlasts the refusals of a node that has just started.
func SetRetryAfter(response, request http.Header) {
	seconds := firstPause
	if strings.Contains(request.Get("Amz-Sdk-Request")+";", "attempt=2;") {
		seconds = lastPause
	}
	response.Set("Retry-After", strconv.Itoa(seconds))
	response.Set("X-Amz-Retry-After", strconv.Itoa(1000*seconds+rand.IntN(1000)))
}
