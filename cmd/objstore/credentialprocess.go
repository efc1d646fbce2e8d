package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"time"

	"objstore/internal/edge/sigv4"
)

const maxCredentialOutput = 64 << 10 // bytes

// credentialProcess returns a function that gets credentials from a shell command, like the
// credential_process setting of AWS clients.
func credentialProcess(command string, stderr io.Writer) func(context.Context) (sigv4.Credentials, error) {
	return func(ctx context.Context) (sigv4.Credentials, error) {
		var output credentialOutput
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
		cmd.Stdout = &output
		cmd.Stderr = stderr
		cmd.WaitDelay = 5 * time.Second
		if err := cmd.Run(); err != nil {
			return sigv4.Credentials{}, fmt.Errorf("--credential-process: %w", err)
		}
		return output.parse()
	}
}

type credentialOutput []byte

func (o *credentialOutput) Write(p []byte) (int, error) {
	if len(*o)+len(p) > maxCredentialOutput {
		return 0, fmt.Errorf("the output exceeds %d bytes", maxCredentialOutput)
	}
	*o = append(*o, p...)
	return len(p), nil
}

// parse also accepts the output of `aws sts assume-role`. Its error never quotes the output, which
// may hold a secret.
func (o *credentialOutput) parse() (sigv4.Credentials, error) {
	type keys struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	var doc struct {
		keys
		Credentials *keys
	}
	err := json.Unmarshal(*o, &doc)
	if doc.Credentials != nil {
		doc.keys = *doc.Credentials
	}
	if err != nil || doc.AccessKeyID == "" || doc.SecretAccessKey == "" {
		return sigv4.Credentials{}, errors.New("--credential-process: the command must print JSON with AccessKeyId and " +
			"SecretAccessKey, and optionally SessionToken and an RFC 3339 Expiration")
	}
	return sigv4.Credentials{AccessKey: doc.AccessKeyID, SecretKey: doc.SecretAccessKey, SessionToken: doc.SessionToken, Expires: doc.Expiration}, nil
}
