package config

import (
	"slices"
	"time"

	"objstore/internal/base/parse"
)

const (
	kib = int64(1) << 10
	mib = int64(1) << 20
	gib = int64(1) << 30
	tib = int64(1) << 40
)

// table binds every setting to its field in s. Order is the order in which the settings are shown.
func table(s *Settings) []entry {
	return slices.Concat(
		topic("Logging and monitoring", loggingTable(s)),
		topic("S3 API", s3Table(s)),
		topic("Credentials and encryption", append(append(securityTable(s), nodeKeyEntry(s)), kmsTable(s)...)),
		topic("Single sign-on", signOnTable(s)),
		topic("Buffers and caches", memoryTable(s)),
		topic("Objects and metadata", engineTable(s)),
		topic("Placement", placementTable(s)),
		topic("Drives", driveTable(s)),
		topic("Scrubbing, repair and garbage collection", backgroundTable(s)),
		topic("RDMA between nodes", rdmaTable(s)),
		topic("S3 over RDMA", s3RDMATable(s)),
	)
}

func topic(title string, rows []entry) []entry {
	for i := range rows {
		rows[i].topic = title
	}
	return rows
}

func loggingTable(s *Settings) []entry {
	return []entry{
		levelEntry("OBJ_LOG_LEVEL", &s.LogLevel, "info",
			"Lowest severity that is logged."),
		choiceEntry("OBJ_LOG_FORMAT", &s.LogFormat, "text",
			"Format of log lines.", "text", "json"),
		switchEntry("OBJ_ACCESS_LOG", &s.AccessLog, "off",
			"Log every S3 request, not just some failed and slow ones."),
		textEntry("OBJ_AUDIT_LOG", &s.AuditLog, "", parse.Path,
			"File for the audit log, as JSON lines. If empty, audit events go to the node's log."),
		switchEntry("OBJ_ADMIN_RUNTIME", &s.AdminRuntime, "on",
			"Add Go runtime and process metrics to the admin port, and serve profiles there to callers who may use admin:Profile."),
		choiceEntry("OBJ_METRICS_BUCKET_LABEL", &s.MetricsBucketLabel, "id",
			"How metrics name a bucket. With `name`, whoever reaches the admin port can read the names.", "id", "name").shared(),
		intEntry("OBJ_MUTEX_PROFILE_FRACTION", &s.MutexProfile, 0, 0, 1_000_000,
			"Sample one in this many lock contentions for `/debug/pprof/mutex`. 0 samples none."),
		durationOrOffEntry("OBJ_BACKUP_MAX_AGE", &s.BackupMaxAge, 25*time.Hour, time.Second, 365*24*time.Hour,
			"Status warns if the cluster has a bucket, and no backup has been saved for this long. `objstore dev` turns it off.").shared(),
	}
}

func s3Table(s *Settings) []entry {
	return []entry{
		textEntry("OBJ_S3_REGION", &s.S3Region, "", readRegion,
			"The only region that clients may sign for. If empty, the node accepts any region and reports us-east-1.").shared(),
		switchEntry("OBJ_S3_SIGV2", &s.S3SigV2, "on",
			"Accept Signature Version 2 on the S3 port. RDMA requests and the admin API always require Version 4.").shared(),
		durationOrOffEntry("OBJ_AUTH_MAX_AGE", &s.AuthMaxAge, time.Minute, 2*time.Second, 24*time.Hour,
			"How long a node that cannot reach group 0 keeps accepting the keys and policies that it knows. It then answers 503. `off` favours availability: a revoked key works on such a node until it reconnects.").shared(),
		textEntry("OBJ_S3_DOMAIN", &s.S3Domain, "", readDomain,
			"Domain for virtual-hosted-style requests (bucket.DOMAIN). If empty, only path-style requests work.").shared(),
		choiceEntry("OBJ_S3_ETAG", &s.S3ETag, "md5",
			"`md5` computes ETags as S3 does. `fast` uses random ETags for bodies above 8 KiB that have no Content-MD5.", "md5", "fast").shared(),
		s.derivable(&s.auto.requests, intEntry("OBJ_MAX_REQUESTS", &s.MaxRequests, baseRequests, 1, 100_000,
			"Maximum number of S3 requests that work at once. One user may have three quarters. Further requests queue for up to 25 s.")),
		durationEntry("OBJ_IDLE_TIMEOUT", &s.IdleTimeout, 5*time.Minute, time.Second, time.Hour,
			"How long a request or response body may stall. A transfer that lasts longer than this must also average 4 KiB/s."),
		durationEntry("OBJ_SHUTDOWN_TIMEOUT", &s.ShutdownTimeout, 5*time.Second, 0, 10*time.Minute,
			"How long a stopping server waits for requests in progress."),
	}
}

func placementTable(s *Settings) []entry {
	return []entry{
		textEntry("OBJ_RACK", &s.Rack, "", readRack,
			"This node's rack. When every node that takes data has one, shards and metadata replicas spread over the racks."),
	}
}

func securityTable(s *Settings) []entry {
	return []entry{
		textEntry("OBJ_ROOT_ACCESS_KEY", &s.RootAccessKey, "", readAccessKey,
			"Root access key of a new cluster. If empty, one is generated. Ignored once the cluster exists."),
		secretEntry("OBJ_ROOT_SECRET_KEY", &s.RootSecretKey, readSecretKey,
			"Secret key for OBJ_ROOT_ACCESS_KEY. Set both or neither."),
		durationEntry("OBJ_TOKEN_TTL", &s.TokenTTL, time.Hour, time.Minute, 7*24*time.Hour,
			"Default lifetime of a join token."),
		choiceEntry("OBJ_CONSOLE", &s.Console, "on",
			"The web console on the admin port. It needs HTTPS except on loopback. `insecure` also allows plain HTTP from other machines.", "on", "off", "insecure"),
		textEntry("OBJ_TRUSTED_PROXIES", &s.TrustedProxies, "", readList(ParseProxies),
			"Addresses or networks of the proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` count. Whoever connects from one can claim any address, so list no clients."),
		switchEntry("OBJ_SHARD_TLS", &s.ShardTLS, "on",
			"Encrypt shards sent over TCP. With `off`, nodes authenticate each connection and then send shards in plaintext. You can change it one node at a time: shards stay encrypted between two nodes while either has `on`.").shared(),
	}
}

func memoryTable(s *Settings) []entry {
	return []entry{
		s.derivable(&s.auto.put, bytesEntry("OBJ_PUT_BUFFER_BYTES", &s.PutBufferBytes, basePutBytes, 16*mib, maxBufferBytes,
			"Added to OBJ_GET_BUFFER_BYTES to size the pool of stripe buffers. Uploads get half of the sum.")),
		s.derivable(&s.auto.get, bytesEntry("OBJ_GET_BUFFER_BYTES", &s.GetBufferBytes, baseGetBytes, 16*mib, maxBufferBytes,
			"Added to OBJ_PUT_BUFFER_BYTES to size the pool of stripe buffers. Downloads and rebuilds get half of the sum.")),
		s.derivable(&s.auto.getCache, bytesEntry("OBJ_GET_CACHE_BYTES", &s.GetCacheBytes, baseGetBytes/2, 0, maxBufferBytes,
			"Idle download buffers that may cache hot objects. 0 also stops concurrent downloads from sharing reads.")),
		s.derivable(&s.auto.shard, bytesEntry("OBJ_SHARD_BUFFER_BYTES", &s.ShardBufferBytes, baseShardBytes, 16*mib, maxBufferBytes,
			"Buffer memory for shards that other nodes read and write on this node.")),
		s.derivable(&s.auto.metaCache, bytesEntry("OBJ_META_CACHE_BYTES", &s.MetaCacheBytes, baseMetaCacheBytes, 8*mib, maxMetaCacheBytes,
			"Memory for the metadata and shard index caches of all drives. Each drive uses at least 60 MiB for metadata regardless.")),
		s.derivable(&s.auto.memoryLimit, bytesEntry("OBJ_MEMORY_LIMIT_BYTES", &s.MemoryLimitBytes, 448*mib, 0, 16*tib,
			"Soft memory limit of the Go runtime. With 0, only GOMEMLIMIT applies.")),
	}
}

func engineTable(s *Settings) []entry {
	return []entry{
		bytesEntry("OBJ_INLINE_BYTES", &s.InlineBytes, 8*kib, 0, 8*kib,
			"Objects up to this size are stored in their metadata row.").shared(), // at most metadata.MaxInline
		bytesEntry("OBJ_CHANGE_LOG_BYTES", &s.ChangeLogBytes, 256*mib, 64*kib, gib, // the bounds in metadata/changelog.go
			"Size limit of each bucket's change log, which feeds replication and notifications. Beyond it, the oldest changes are dropped and counted as a gap.").shared(),
		durationEntry("OBJ_PUT_GRACE", &s.PutGrace, 20*time.Millisecond, time.Millisecond, 10*time.Second,
			"Minimum wait for the slowest shards before an upload is acknowledged with k + ⌈m/2⌉ shards (k data, m parity)."),
		durationEntry("OBJ_HEDGE_AFTER", &s.HedgeAfter, 50*time.Millisecond, time.Millisecond, time.Minute,
			"Minimum wait for a slow shard before the node also reads a parity shard. The wait adapts to each drive's latency, and is at least 100 ms until that is known."),
		durationEntry("OBJ_DIAL_TIMEOUT", &s.DialTimeout, 3*time.Second, 10*time.Millisecond, time.Minute,
			"Timeout for connecting to another node."),
		durationEntry("OBJ_RETRY_DEADLINE", &s.RetryDeadline, 10*time.Second, 100*time.Millisecond, time.Minute,
			"How long a request is retried during a leader election before it gets 503."),
		durationEntry("OBJ_META_ELECTION_TIMEOUT", &s.MetaElectionTimeout, 1500*time.Millisecond, 500*time.Millisecond, time.Minute,
			"How long a replica waits for a silent leader before it starts an election.").shared(),
		s.derivable(&s.auto.lease, switchEntry("OBJ_META_LEADER_LEASE", &s.MetaLeaderLease, "off",
			"Lets a metadata leader answer clients' reads for 50 ms without asking the other replicas again. `auto` is on only on x86-64 bare metal. With `on`, a virtual machine whose clock stops while it is paused can return stale objects.")),
		durationEntry("OBJ_META_HASH_INTERVAL", &s.MetaHashInterval, 10*time.Minute, 0, 7*24*time.Hour,
			"How often the replicas of a metadata group compare hashes of their rows. 0 turns the check off.").shared(),
		s.derivable(&s.auto.logEntries, intEntry("OBJ_META_LOG_ENTRIES", &s.MetaLogEntries, minLogEntries, 100, 10_000_000,
			"Raft log entries that each metadata group keeps for lagging replicas. At most 1 GiB is kept, or 4 GiB on a large node, and less on a drive with little free space. While a replica is catching up, the leader exceeds both limits, and all groups on a drive together may use 1/8 of its free space for that.")),
		intEntry("OBJ_META_GROUPS", &s.MetaGroups, 16, 1, 256,
			"Number of metadata groups in a new cluster. Ignored once the cluster has formed."),
	}
}

func driveTable(s *Settings) []entry {
	return []entry{
		autoBytesEntry("OBJ_DRIVE_RESERVE_BYTES", &s.DriveReserveBytes, 0, 16*tib, 1,
			"A drive with less free space accepts no shards or inline objects. `auto` or 0 is 5% of the drive or 4 GiB, whichever is more, but at most 10%."),
		autoBytesEntry("OBJ_DRIVE_BALLAST_BYTES", &s.DriveBallastBytes, 0, tib, 1,
			"Size of a spare file that is deleted when the drive fills up, so that metadata writes continue. `auto` or 0 is 2% of the drive, at most 1 GiB. Fixed when the drive is formatted."),
		autoBytesEntry("OBJ_DRIVE_SEGMENT_BYTES", &s.DriveSegmentBytes, 4*mib, 4*gib, 4*kib,
			"Size of the files that hold small shards, a multiple of 4 KiB. `auto` or 0 is 1/64 of the drive, from 4 to 256 MiB. Fixed when the drive is formatted."), // as shard/store's DriveConfig has it
		durationEntry("OBJ_DRIVE_STUCK_TIMEOUT", &s.DriveStuckTimeout, 30*time.Second, 5*time.Second, time.Hour,
			"If one write or sync takes longer, the drive is stalled, and accepts no shards until that write ends."),
		intEntry("OBJ_DRIVE_WORKERS", &s.DriveWorkers, 32, 1, 1024,
			"Concurrent reads per drive. Half as many writes of large shards may run in addition."),
		choiceEntry("OBJ_DRIVE_DIRECT_IO", &s.DirectIO, "auto",
			"Write shards with O_DIRECT. `auto` uses it where it works. With `on`, the node refuses to start if a drive lacks it.", "auto", "on", "off"),
		switchEntry("OBJ_DIRECT_READS", &s.DirectReads, "on",
			"Read uncached ranges of 64 KiB or more with O_DIRECT, on drives that write with it. Data that is read repeatedly still enters the page cache."),
	}
}

func backgroundTable(s *Settings) []entry {
	return []entry{
		durationEntry("OBJ_VERIFY_INTERVAL", &s.VerifyInterval, 7*24*time.Hour, 0, 365*24*time.Hour,
			"How often the background scrub reads and checks every shard. 0 turns it off.").shared(),
		capEntry("OBJ_VERIFY_RATE_BYTES", &s.VerifyRateBytes, 0, 64*kib, 100*gib,
			"Bytes per second that the scrub or a drive check may read from each drive. With `auto`, the scrub reads fast enough for its interval, and a drive check has no cap."),
		capEntry("OBJ_MOVE_RATE_BYTES", &s.MoveRateBytes, Unlimited, 0, 100*gib,
			"Bytes per second that rebuilds, drains and rebalancing may read to fill this node's drives. What the node re-encodes counts too. `auto` sets no cap. 0 sets none either, and also stops background work from yielding to clients."),
		s.derivable(&s.auto.streams, intEntry("OBJ_REPAIR_CONCURRENCY", &s.RepairConcurrency, minRepairStreams, 1, maxRepairStreams,
			"Number of shards that an idle node rebuilds, moves or checks at once. `auto` is 2 for each core or 8 for each drive, whichever is less, but at least 16.")),
		durationEntry("OBJ_REPAIR_AGE", &s.RepairAge, 30*time.Second, 0, 24*time.Hour,
			"Minimum delay before repair rebuilds the shards that an upload left missing."),
		durationOrOffEntry("OBJ_REBUILD_AFTER", &s.RebuildAfter, 30*time.Minute, time.Second, 365*24*time.Hour,
			"How long a drive may be unreachable before its data is rebuilt on other drives. A fenced drive is rebuilt at once. `off` turns automatic rebuild off, for fenced drives too.").shared(),
		durationEntry("OBJ_GARBAGE_GRACE", &s.GarbageGrace, 15*time.Minute, 0, 7*24*time.Hour,
			"How long the shards of a deleted object are kept while drives have space. Reads in progress keep them longer.").shared(),
		durationOrOffEntry("OBJ_LIFECYCLE_INTERVAL", &s.LifecycleInterval, time.Hour, time.Second, 30*24*time.Hour,
			"Pause between two scans of a bucket for versions and uploads that its lifecycle rules expire. `off` stops expiry on this node."),
		durationEntry("OBJ_LIFECYCLE_DAY", &s.LifecycleDay, 24*time.Hour, time.Second, 24*time.Hour,
			"Length of a day in lifecycle rules, for trying rules out. Only `objstore dev` accepts a value other than the default."),
	}
}

func rdmaTable(s *Settings) []entry {
	return []entry{
		internodeEntry("OBJ_RDMA_INTERNODE", s),
		bytesEntry("OBJ_RDMA_MIN_SIZE", &s.RDMAMinSize, mib, 64*kib, gib,
			"Shards of at least this size use RDMA. Smaller ones use TCP. For a range, a read of up to 768 KiB counts by its own size."),
		textEntry("OBJ_RDMA_DEVICES", &s.RDMADevices, "", readDevices,
			"Ports to use, as a list of `DEVICE[:PORT][@ADDRESS]` in the same order on every node. The default port is 1. If empty, every usable port is selected."),
		choiceEntry("OBJ_RDMA_FALLBACK", &s.RDMAFallback, "allow",
			"What happens when RDMA cannot carry a shard. `allow` uses TCP and counts the reason. `require` fails the transfer.", "allow", "require"),
		s.derivable(&s.auto.inflight, bytesEntry("OBJ_RDMA_INFLIGHT_BYTES", &s.RDMAInflightBytes, baseInflightBytes, mib, maxInflightBytes,
			"Maximum bytes of outstanding RDMA reads per device.")),
		textEntry("OBJ_RDMA_TRAFFIC_CLASS", &s.RDMATrafficClass, "auto", readClass,
			"Traffic class (DSCP × 4, plus 2 for ECN), from 0 to 255. `auto` is the host's lossless class."),
		autoIntEntry("OBJ_RDMA_SERVICE_LEVEL", &s.RDMAServiceLevel, 15,
			"Service level. `auto` is the priority of the traffic class on Ethernet, and 0 on InfiniBand."),
		pkeyEntry("OBJ_RDMA_PKEY", &s.RDMAPKey,
			"InfiniBand partition key. `auto` is the first partition of which the port is a full member."),
		choiceEntry("OBJ_RDMA_PLAINTEXT", &s.RDMAPlaintext, "warn",
			"RDMA is not encrypted. With OBJ_SHARD_TLS=on, `warn` logs this at start and `refuse` prevents the start. This covers only shards; to keep client data off RDMA, set OBJ_S3_RDMA=off.", "warn", "refuse"),
		s.derivable(&s.auto.pool, bytesEntry("OBJ_RDMA_POOL_BYTES", &s.RDMAPoolBytes, 512*mib, 64*mib, maxPoolBytes,
			"Registered memory that holds the node's put, get, shard and repair buffers. The buffers shrink or grow to fit it.")),
	}
}

func s3RDMATable(s *Settings) []entry {
	return []entry{
		choiceEntry("OBJ_S3_RDMA", &s.S3RDMA, "auto",
			"`auto` (or `on`) serves RDMA requests if the node has an adapter, and declines them otherwise. `off` declines them all.", "auto", "off"),
		choiceEntry("OBJ_S3_RDMA_DECLINE", &s.S3RDMADecline, "error",
			"Status of a declined request: `error` is 501 and `ok` is 200. Overload gets 503 with either. Use `ok` only for Cloudian's SDK: clients that ignore x-amz-rdma-reply see success although no data moved.", "error", "ok"),
		textEntry("OBJ_S3_RDMA_DEVICES", &s.S3RDMADevices, "", readList(ParseRDMAPorts),
			"Ports that serve clients, as a list of `DEVICE[:PORT][@ADDRESS]`. A device alone means all its ports. The address selects the GID. If empty, every capable active port is used."),
		choiceEntry("OBJ_S3_RDMA_PEER", &s.S3RDMAPeer, "address",
			"Where the memory in a client's RDMA token may be. `address` allows only the requester's address. `network` also allows OBJ_S3_RDMA_NETWORKS.", "address", "network").shared(),
		textEntry("OBJ_S3_RDMA_NETWORKS", &s.S3RDMANetworks, "", readList(ParseNetworks),
			"CIDR list for clients whose RDMA address differs from their HTTP address, as with proxies or several RDMA ports. Requires OBJ_S3_RDMA_PEER=network."),
		choiceEntry("OBJ_S3_RDMA_LOCAL", &s.S3RDMALocal, "deny",
			"Whether clients may run on the cluster's nodes. `deny` refuses tokens that point to memory on a node.", "deny", "allow"),
		textEntry("OBJ_S3_RDMA_DC_KEY", &s.S3RDMADCKey, "0xffeeddcc", readDCKey,
			"Access key of the dynamically connected (DC) transport. Tokens do not carry it, so clients must be given the same key.").hidden().shared(),
		autoIntEntry("OBJ_S3_RDMA_TRAFFIC_CLASS", &s.S3RDMATrafficClass, 255,
			"Traffic class (DSCP × 4, plus 2 for ECN). `auto` is the host's lossless class, or 0 with a warning if it has none."),
		autoIntEntry("OBJ_S3_RDMA_SERVICE_LEVEL", &s.S3RDMAServiceLevel, 15,
			"Service level. `auto` is the priority of the traffic class on Ethernet, and 0 on InfiniBand."),
		choiceEntry("OBJ_S3_RDMA_INFINIBAND", &s.S3RDMAInfiniBand, "off",
			"`trusted` serves clients on native InfiniBand, where a node cannot check that a token points to the requester's own memory.", "off", "trusted"),
		pkeyEntry("OBJ_S3_RDMA_PKEY", &s.S3RDMAPKey,
			"InfiniBand partition key for clients. `auto` is the first partition of which the port is a full member."),
		durationEntry("OBJ_S3_RDMA_CLIENT_TIMEOUT", &s.S3RDMAClientTimeout, 10*time.Second, 10*time.Second, 24*time.Hour,
			"The shortest request timeout among your RDMA clients. If this exceeds a client's real timeout, a transfer can access a buffer that the client has reused.").shared(),
		choiceEntry("OBJ_S3_RDMA_PROXIES", &s.S3RDMAProxies, "possible",
			"Whether TCP proxies stand between RDMA clients and this node. In a long transfer, the node sends `100 Continue` to learn whether the client still waits, which works only without a proxy. `possible` does so only if the connection comes from the client's RDMA address, `none` for any address, and `always` never.", "possible", "none", "always"),
		intEntry("OBJ_S3_RDMA_TIMEOUT", &s.S3RDMATimeout, 14, 8, 18,
			"Acknowledgement timeout before each of the adapter's six retries. A value of n nominally means 4.096 µs × 2^n. ConnectX firmware treats 8 to 16 alike, and gives up after about 3 s in all."),
		s.derivable(&s.auto.staging, bytesEntry("OBJ_S3_RDMA_BUFFER_BYTES", &s.S3RDMABufferBytes, baseStagingBytes, 16*mib, maxBufferBytes,
			"Staging memory for client transfers. It is pinned at start if the node has an adapter.")),
		choiceEntry("OBJ_S3_RDMA_DIRECT", &s.S3RDMADirect, "auto",
			"For a GET, the nodes that store the data write it directly to the client's memory. `auto` does so for clients that promise to revoke their memory keys, as objstore's own do. `on` does so for other clients too, whose reused buffers a frozen node can then overwrite.", "auto", "on", "off").shared(),
	}
}

// internodeEntry is a switch with one more position.
func internodeEntry(name string, s *Settings) entry {
	return entry{name: name, kind: "choice", def: "off", bounds: "on|off|unchecked",
		help: "Send large shards over RDMA. The node refuses to start if RDMA is unusable or its saved pfc-check result is FAIL. `unchecked` is `on`, but ignores that result.",
		show: func() string {
			switch {
			case s.RDMAUnchecked:
				return "unchecked"
			case s.RDMAInternode:
				return "on"
			}
			return "off"
		},
		set: func(v string) error {
			v, err := parse.Choice("on", "off", "unchecked")(v)
			if err != nil {
				return err
			}
			s.RDMAInternode, s.RDMAUnchecked = v != "off", v == "unchecked"
			return nil
		}}
}
