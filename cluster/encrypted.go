package cluster

// OpMarkEncrypted sets Bucket.MayEncrypt of the bucket that Bucket and BucketID name.
const OpMarkEncrypted Op = "mark_encrypted"

func (s *State) applyMarkEncrypted(cmd *Command) CommandResult {
	b, res := s.bucketOf(cmd)
	if b != nil {
		next := *b
		next.MayEncrypt = true
		s.putBucket(&next)
	}
	return res
}
