package copier

import "context"

var errNeedsHTTPS = Permanentf("encrypted objects travel decrypted, so they need a target with an https address")

// admit decides whether an original may be sent.
func (k *keySync) admit(ctx context.Context, o *Original) error {
	if k.Fresh && !k.Full && o.Header.Get(StampHeader) != "" {
		return ErrChanged // it may have come from the destination, and lie below a marker there
	}
	if err := k.checkLockable(o.Attrs); err != nil {
		return err
	}
	if o.Encrypted() {
		if k.dst.URL.Scheme != "https" {
			return errNeedsHTTPS
		}
		if k.dst.otherVendor && !k.encrypts.Load() {
			trial := *k.transfer
			if k.minioFolder() { // which cannot have an upload
				trial.Key += probeName
			}
			if err := trial.tryEncryption(ctx, o.Target); err != nil {
				return err
			}
			k.encrypts.Store(true)
		}
	}
	return nil
}
