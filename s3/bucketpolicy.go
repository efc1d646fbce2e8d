package s3

func getBucketPolicy(q *request) error { return q.notBuilt() }

func getBucketPolicyStatus(q *request) error { return q.notBuilt() }

func getPublicAccessBlock(q *request) error { return q.notBuilt() }

func putBucketPolicy(q *request) error { return q.notBuilt() }

func putPublicAccessBlock(q *request) error { return q.notBuilt() }

func deleteBucketPolicy(q *request) error { return q.notBuilt() }

func deletePublicAccessBlock(q *request) error { return q.notBuilt() }
