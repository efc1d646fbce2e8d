package iam

import "context"

// RetryProvidersOnce is one round of RetryProviders.
func (a *Authority) RetryProvidersOnce(ctx context.Context) { a.retryProviders(ctx) }
