package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"

	"objstore/copier"
)

// syncQuota gives the bucket MinIO's quota, unless another was set here.
func (b *bucketSync) syncQuota(ctx context.Context) {
	if !b.minio || !b.copiesSettings() {
		return
	}
	var quota struct{ Quota, Size int64 } // the name depends on the release
	var doc []byte
	err := copier.WithRetries(ctx, func() (err error) {
		doc, _, err = b.src.Send(ctx, minioAdmin("get-bucket-quota", url.Values{"bucket": {b.name}}))
		return err
	})
	if err == nil {
		err = json.Unmarshal(doc, &quota)
	}
	if err != nil && copier.Response(err).Code != "XMinioAdminNoSuchQuotaConfiguration" {
		b.note(Skipped, fmt.Sprintf("could not check for a quota: %v", err))
	} else if err := b.setQuota(ctx, max(quota.Quota, quota.Size)); err != nil {
		b.note(Skipped, fmt.Sprintf("the quota was not copied: %v", err))
	}
}

// quotaRecord is a quota's entry in the record.
func quotaRecord(bytes int64) string {
	if bytes <= 0 {
		return ""
	}
	return strconv.FormatInt(bytes, 10)
}

func (b *bucketSync) setQuota(ctx context.Context, want int64) error {
	if want == 0 && b.record["quota"] == "" {
		return nil
	}
	if b.Admin == nil {
		return errors.New("it needs an administrator's key and --admin-endpoint")
	}
	var have int64
	if !b.dst.Absent {
		here, err := b.Admin.Bucket(ctx, b.name)
		if err != nil {
			return err
		}
		if here.Status == nil {
			return errors.New("the bucket's status is unknown; run the command again")
		}
		have = here.Status.QuotaBytes
	}
	if !b.follows("quota", quotaRecord(have), quotaRecord(want)) {
		return nil
	}
	if have != want {
		if !b.DryRun {
			if err := b.Admin.SetQuota(ctx, b.name, want); err != nil {
				return err
			}
		}
		b.log.add(Counts{Settings: 1})
	}
	b.record["quota"] = quotaRecord(want)
	return b.saveRecord(ctx)
}
