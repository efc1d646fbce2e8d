package s3

import (
	"context"
	"net"
	"net/http"
	"time"
)

// ConfigureServer sets what the edge needs on the http.Server that serves it: bounded headers, and a deadline for a
// client that connects and sends none. Bodies have their own deadlines, so ReadTimeout and WriteTimeout stay 0.
// It also makes Shutdown end the streams of watchers, for which it would otherwise wait.
func ConfigureServer(srv *http.Server) {
	srv.MaxHeaderBytes = MaxHeaderBytes
	srv.ReadHeaderTimeout = 20 * time.Second
	srv.IdleTimeout = 3 * time.Minute
	srv.ReadTimeout = 0
	srv.WriteTimeout = 0
	stopping, stop := context.WithCancel(context.Background())
	srv.RegisterOnShutdown(stop)
	outer := srv.ConnContext
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if outer != nil {
			ctx = outer(ctx, c)
		}
		ctx = context.WithValue(ctx, stoppingKey{}, stopping)
		return context.WithValue(ctx, connKey{}, c) // for probes of RDMA clients
	}
}

type stoppingKey struct{}

// serverStopping returns a context that ends when the request's server begins to shut down.
func serverStopping(request context.Context) context.Context {
	if stopping, ok := request.Value(stoppingKey{}).(context.Context); ok {
		return stopping
	}
	return context.Background()
}
