package s3

func getOwnershipControls(q *request) error { return q.notBuilt() }

func putBucketACL(q *request) error { return q.notBuilt() }

func putOwnershipControls(q *request) error { return q.notBuilt() }

func putObjectACL(q *request) error { return q.notBuilt() }
