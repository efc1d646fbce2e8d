package admin

import (
	"context"
	"io"
	"net/http"
)

// Only lostRoute and recoveryRoutes use these methods, and the route table has replaced both.

func (a *api) root(func(context.Context, *http.Request) (any, error)) http.Handler {
	return http.NotFoundHandler()
}

func (a *api) stream(string, func(*http.Request, io.Writer) error) http.Handler {
	return http.NotFoundHandler()
}
