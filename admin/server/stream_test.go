package server

import (
	"context"
	"errors"
	"io"
	"net/http/httptest"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

// streamingNode serves the routes that stream.
type streamingNode struct {
	partialNode
	backup func(context.Context, admin.BackupRequest, io.Writer) error
	report func(admin.RecoveryObserver) (admin.RecoverySummary, error)
}

func (n streamingNode) WriteBackup(ctx context.Context, req admin.BackupRequest, w io.Writer) error {
	return n.backup(ctx, req, w)
}

func (n streamingNode) RecoveryReport(_ context.Context, o admin.RecoveryObserver) (admin.RecoverySummary, error) {
	return n.report(o)
}

const streamServerLimit = time.Second

func streamingClient(t *testing.T, n streamingNode, denial error) (*admin.Client, *httptest.Server) {
	t.Helper()
	handler, err := New(refusing(denial), depsOf(n))
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(handler)
	server.Config.ReadTimeout = streamServerLimit
	server.Config.WriteTimeout = streamServerLimit
	server.Config.ReadHeaderTimeout = time.Minute
	server.Start()
	t.Cleanup(server.Close)
	c, err := admin.NewClient([]string{server.URL}, "access", "secret", "region")
	if err != nil {
		t.Fatal(err)
	}
	return c, server
}

func TestABackupOutlastsThePortsTimeLimits(t *testing.T) {
	t.Parallel()
	c, _ := streamingClient(t, streamingNode{backup: func(ctx context.Context, req admin.BackupRequest, w io.Writer) error {
		if _, limited := ctx.Deadline(); limited {
			return errors.New("the request has a deadline")
		}
		_, _ = io.WriteString(w, req.PublicKey)
		select {
		case <-ctx.Done():
		case <-time.After(streamServerLimit * 3 / 2):
			_, _ = io.WriteString(w, " end")
		}
		return errors.New("this must not become part of the file")
	}}, nil)
	body, err := c.Backup(t.Context(), admin.BackupRequest{PublicKey: "key"})
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if got, err := io.ReadAll(body); string(got) != "key end" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
	if _, err := c.Backup(t.Context(), admin.BackupRequest{RateBytes: admin.MinBackupRateBytes - 1}); !oerr.Is(err, oerr.InvalidArgument) {
		t.Errorf("a low rate: %v", err)
	}
}

func TestStreamsNeedTheRootCredential(t *testing.T) {
	c, _ := streamingClient(t, streamingNode{}, oerr.Errorf("test", oerr.PermissionDenied, "denied"))
	_, backupErr := c.Backup(t.Context(), admin.BackupRequest{})
	_, reportErr := c.RecoveryReport(t.Context(), admin.RecoveryObserver{})
	_, finishErr := c.FinishRecovery(t.Context(), "", admin.RecoveryObserver{})
	for _, err := range []error{backupErr, reportErr, finishErr} {
		if !oerr.Is(err, oerr.PermissionDenied) {
			t.Error(err)
		}
	}
}

func TestAReportThatEndsEarlyIsAnError(t *testing.T) {
	t.Parallel()
	ends, seen := make(chan func() error, 1), make(chan admin.RecoveryProgress, 1)
	c, server := streamingClient(t, streamingNode{report: func(o admin.RecoveryObserver) (admin.RecoverySummary, error) {
		o.Progress(admin.RecoveryProgress{Checked: 7})
		return admin.RecoverySummary{Readable: 1}, errors.Join(o.Finding(admin.RecoveryFinding{Key: "k"}), (<-ends)())
	}}, nil)
	run := func(end func() error) (admin.RecoverySummary, error) {
		return c.RecoveryReport(t.Context(), admin.RecoveryObserver{
			Finding: func(admin.RecoveryFinding) error {
				ends <- end
				return nil
			},
			Progress: func(p admin.RecoveryProgress) {
				select {
				case seen <- p:
				default:
				}
			}})
	}
	var progress admin.RecoveryProgress
	if s, err := run(func() error {
		progress = <-seen
		return nil
	}); err != nil || s.Readable != 1 || progress.Checked != 7 {
		t.Errorf("a complete report: %+v after %+v, %v", s, progress, err)
	}
	if _, err := run(func() error { return oerr.Errorf("test", oerr.PreconditionFailed, "finished") }); !oerr.Is(err, oerr.PreconditionFailed) {
		t.Errorf("a failed report: %v", err)
	}
	if _, err := run(func() error {
		server.CloseClientConnections()
		return nil
	}); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("a broken connection: %v", err)
	}
}
