package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
)

func TestAWriteWithoutCredentialsCertainlyFailed(t *testing.T) {
	down := errors.New("the issuer is down")
	source := &CredentialSource{Fetch: func(context.Context) (Credentials, error) { return Credentials{}, down }}
	c := clientOf(t, Config{HTTPOnly: true, Credentials: source}, succeed, succeed)
	if err := runOperation(t, c, "put"); !errors.Is(err, down) || summarize(c, err) != "refused t-" {
		t.Errorf("%v, %+v", err, c.Nodes())
	}
}

func TestRefusedCredentialsAreReplacedOnce(t *testing.T) {
	for _, operation := range []string{"put", "head"} {
		fetches := 0
		source := &CredentialSource{Fetch: func(context.Context) (Credentials, error) {
			fetches++
			return Credentials{AccessKey: fmt.Sprint(fetches), SecretKey: "secret"}, nil
		}}
		c := clientOf(t, Config{HTTPOnly: true, Credentials: source}, refuse(http.StatusBadRequest, "ExpiredToken"))
		if err := runOperation(t, c, operation); summarize(c, err) != "refused t" || fetches != 2 {
			t.Errorf("%s: %v after %d fetches", operation, err, fetches)
		}
	}
}

func TestCloseEndsAFetchThatOutlivedItsRequest(t *testing.T) {
	request, cancel := context.WithCancel(t.Context())
	defer cancel()
	var ended error
	source := &CredentialSource{Fetch: func(ctx context.Context) (Credentials, error) {
		cancel()
		<-ctx.Done()
		ended = ctx.Err()
		return Credentials{}, ended
	}}
	c := clientOf(t, Config{HTTPOnly: true, Credentials: source}, succeed)
	err := c.Delete(request, "bucket", "key")
	must(t, c.Close())
	if !errors.Is(err, context.Canceled) || !errors.Is(ended, context.Canceled) {
		t.Errorf("the request ended with %v, and the fetch with %v", err, ended)
	}
}
