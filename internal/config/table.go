package config

import (
	"time"
)

// MaxSettings bounds the table. A store with a thousand settings has none that anybody understands.
const MaxSettings = 70

const (
	kib = int64(1) << 10
	mib = int64(1) << 20
	gib = int64(1) << 30
	tib = int64(1) << 40
)

// table binds every setting to its field in s. Order is the order in which the settings are shown.
func table(s *Settings) []entry {
	rows := append(edgeTable(s), engineTable(s)...)
	rows = append(rows, rdmaTable(s)...)
	return append(rows, driveTable(s)...)
}

// edgeTable has what concerns clients, logs and memory.
func edgeTable(s *Settings) []entry {
	return []entry{
		levelEntry("OBJ_LOG_LEVEL", &s.LogLevel, "info", "least severe log lines that are written: debug, info, warn or error"),
		choiceEntry("OBJ_LOG_FORMAT", &s.LogFormat, "text", "form of log lines", "text", "json"),
		switchEntry("OBJ_ACCESS_LOG", &s.AccessLog, "off", "one log line for each S3 request"),
		switchEntry("OBJ_ADMIN_RUNTIME", &s.AdminRuntime, "on", "Go's runtime on the admin port: its and the process's metrics beside objstore's own, and profiling, for the root credential only"),
		textEntry("OBJ_S3_REGION", &s.S3Region, "", checkRegion, "the only region that S3 clients may sign for; empty accepts any region and reports us-east-1"),
		switchEntry("OBJ_S3_SIGV2", &s.S3SigV2, "on", "accept Signature Version 2 on the S3 port; RDMA requests and the admin API always require Version 4"),
		textEntry("OBJ_S3_DOMAIN", &s.S3Domain, "", checkDomain, "domain for virtual-host style requests (bucket.DOMAIN); empty serves path style only"),
		choiceEntry("OBJ_S3_ETAG", &s.S3ETag, "md5", "ETags: md5 as S3 has them; fast spares the MD5 of bodies above 8 KiB unless the request brings a Content-MD5, and gives 32 random digits and -1", "md5", "fast"),
		choiceEntry("OBJ_S3_RDMA", &s.S3RDMA, "auto", "S3 requests that ask for RDMA: auto serves them where there is a device and declines them where there is none, off declines them all", "auto", "off"),
		choiceEntry("OBJ_S3_RDMA_DECLINE", &s.S3RDMADecline, "error", "form of a decline: error is HTTP 501; ok is HTTP 200, only for Cloudian's SDK: clients that ignore x-amz-rdma-reply take it for success although no data moved", "error", "ok"),
		textEntry("OBJ_S3_RDMA_DEVICES", &s.S3RDMADevices, "", checkRDMAPorts, "adapter ports that serve S3 over RDMA, DEVICE[:PORT][@ADDRESS],…; the address picks the GID; empty is every active port that can"),
		choiceEntry("OBJ_S3_RDMA_PEER", &s.S3RDMAPeer, "address", "whose memory a token may name: address is the requester's own, network adds OBJ_S3_RDMA_NETWORKS", "address", "network"),
		textEntry("OBJ_S3_RDMA_NETWORKS", &s.S3RDMANetworks, "", checkNetworks, "networks of clients whose HTTP connection comes from elsewhere (proxies, several rails), CIDR,…; with OBJ_S3_RDMA_PEER=network"),
		choiceEntry("OBJ_S3_RDMA_LOCAL", &s.S3RDMALocal, "deny", "may nodes of the cluster be clients: deny refuses tokens that name memory at a node", "deny", "allow"),
		textEntry("OBJ_S3_RDMA_DC_KEY", &s.S3RDMADCKey, "0xffeeddcc", checkDCKey, "DC access key, which clients and servers have to share and tokens do not carry"),
		autoIntEntry("OBJ_S3_RDMA_TRAFFIC_CLASS", &s.S3RDMATrafficClass, 255, "traffic class of S3 over RDMA, DSCP×4; auto is the host's lossless class, or 0 with a warning if it has none"),
		autoIntEntry("OBJ_S3_RDMA_SERVICE_LEVEL", &s.S3RDMAServiceLevel, 15, "service level of S3 over RDMA; auto is the priority of the traffic class on Ethernet and 0 on InfiniBand"),
		choiceEntry("OBJ_S3_RDMA_INFINIBAND", &s.S3RDMAInfiniBand, "off", "trusted serves clients on native InfiniBand, where a node cannot check that a token names the requester's own memory", "off", "trusted"),
		pkeyEntry("OBJ_S3_RDMA_PKEY", &s.S3RDMAPKey, "InfiniBand partition of S3 clients; auto is the port's first full membership"),
		durationEntry("OBJ_S3_RDMA_CLIENT_TIMEOUT", &s.S3RDMAClientTimeout, 10*time.Second, 10*time.Second, 24*time.Hour, "shortest request timeout of any RDMA client; a longer value than the clients' own lets a transfer touch a buffer that its client has reused"),
		choiceEntry("OBJ_S3_RDMA_PROXIES", &s.S3RDMAProxies, "possible", "none states that no TCP proxy stands between RDMA clients and this node, so long transfers can rely on probes of connections from a front-end network; always turns probes off", "possible", "none", "always"),
		intEntry("OBJ_S3_RDMA_HOP_LIMIT", &s.S3RDMAHopLimit, 64, 1, 255, "hop limit of S3 over RDMA"),
		intEntry("OBJ_S3_RDMA_TIMEOUT", &s.S3RDMATimeout, 14, 8, 18, "how long an adapter waits for an answer before each of its six retries, as a code: 4.096 µs × 2^code"),
		s.derivable(&s.auto.staging, bytesEntry("OBJ_S3_RDMA_BUFFER_BYTES", &s.S3RDMABufferBytes, baseStagingBytes, 16*mib, maxBufferBytes, "staging memory of S3 over RDMA, pinned at start where there is a device")),
		switchEntry("OBJ_S3_RDMA_DIRECT", &s.S3RDMADirect, "off", "the nodes that hold a body write it into the client's memory themselves for a GET over RDMA; the same on every node"),
		textEntry("OBJ_ROOT_ACCESS_KEY", &s.RootAccessKey, "", checkAccessKey, "root access key of a cluster that is being made; empty generates one; ignored afterwards"),
		secretEntry("OBJ_ROOT_SECRET_KEY", &s.RootSecretKey, checkSecretKey, "secret of OBJ_ROOT_ACCESS_KEY; both are given or none"),
		s.derivable(&s.auto.requests, intEntry("OBJ_MAX_REQUESTS", &s.MaxRequests, baseRequests, 1, 100_000, "S3 requests served at once; more are answered 503 SlowDown")),
		durationEntry("OBJ_IDLE_TIMEOUT", &s.IdleTimeout, 60*time.Second, time.Second, time.Hour, "how long a request or response body may make no progress; after that long it has to have moved at 4 KiB/s on average"),
		durationEntry("OBJ_SHUTDOWN_TIMEOUT", &s.ShutdownTimeout, 5*time.Second, 0, 10*time.Minute, "how long requests in flight may take to end when the server stops"),

		s.derivable(&s.auto.put, bytesEntry("OBJ_PUT_BUFFER_BYTES", &s.PutBufferBytes, basePutBytes, 16*mib, maxBufferBytes, "stripe buffers of all puts in flight")),
		s.derivable(&s.auto.get, bytesEntry("OBJ_GET_BUFFER_BYTES", &s.GetBufferBytes, baseGetBytes, 16*mib, maxBufferBytes, "stripe buffers of all gets in flight")),
		s.derivable(&s.auto.shard, bytesEntry("OBJ_SHARD_BUFFER_BYTES", &s.ShardBufferBytes, baseShardBytes, 16*mib, maxBufferBytes, "buffers of shards that other nodes write and read here")),
		s.derivable(&s.auto.metaCache, bytesEntry("OBJ_META_CACHE_BYTES", &s.MetaCacheBytes, baseMetaCacheBytes, 8*mib, maxMetaCacheBytes, "metadata caches of one node, divided among its drives; each takes at least 60 MiB for metadata, whatever this says")),
		s.derivable(&s.auto.memoryLimit, bytesEntry("OBJ_MEMORY_LIMIT_BYTES", &s.MemoryLimitBytes, 448*mib, 0, 16*tib, "soft limit of Go's memory; 0 leaves it to GOMEMLIMIT")),
		intEntry("OBJ_GC_PERCENT", &s.GCPercent, 200, 10, 10_000, "heap growth in per cent that starts a garbage collection"),
	}
}

// engineTable has what concerns objects, nodes and metadata.
func engineTable(s *Settings) []entry {
	return []entry{
		bytesEntry("OBJ_INLINE_BYTES", &s.InlineBytes, 8*kib, 0, 8*kib, "bodies up to this size live inside their metadata row"), // at most metadata.MaxInline
		durationEntry("OBJ_PUT_GRACE", &s.PutGrace, 20*time.Millisecond, time.Millisecond, 10*time.Second, "least wait for the last shards of a put before it is acknowledged with k + ⌈m/2⌉ of them"),
		durationEntry("OBJ_HEDGE_AFTER", &s.HedgeAfter, 50*time.Millisecond, time.Millisecond, time.Minute, "least wait before a late shard read is hedged to a parity shard; the wait follows each drive's latency, and is at least 100 ms until that is known"),

		switchEntry("OBJ_SHARD_TLS", &s.ShardTLS, "on", "TLS for shards between nodes; off sends them in plaintext after an authenticated hand-over"),
		durationEntry("OBJ_DIAL_TIMEOUT", &s.DialTimeout, 3*time.Second, 10*time.Millisecond, time.Minute, "how long a connection to another node may take to open"),
		durationEntry("OBJ_RETRY_DEADLINE", &s.RetryDeadline, 10*time.Second, 100*time.Millisecond, time.Minute, "how long a request rides over an election before it is answered 503"),

		durationEntry("OBJ_META_ELECTION_TIMEOUT", &s.MetaElectionTimeout, 1500*time.Millisecond, 500*time.Millisecond, time.Minute, "silence of a leader after which another replica stands for election"),
		durationEntry("OBJ_META_HASH_INTERVAL", &s.MetaHashInterval, 10*time.Minute, 0, 7*24*time.Hour, "how often the replicas of a group compare the hashes of their rows; 0 never"),
		intEntry("OBJ_META_LOG_ENTRIES", &s.MetaLogEntries, 10_000, 100, 10_000_000, "log entries that each metadata group keeps for lagging replicas"),
		intEntry("OBJ_META_GROUPS", &s.MetaGroups, 16, 1, 256, "metadata groups that formation makes; ignored afterwards"),
		durationEntry("OBJ_TOKEN_TTL", &s.TokenTTL, time.Hour, time.Minute, 7*24*time.Hour, "life of a join token unless it is asked otherwise"),
	}
}

// rdmaTable has what concerns RDMA between nodes.
func rdmaTable(s *Settings) []entry {
	return []entry{
		internodeEntry("OBJ_RDMA_INTERNODE", s),
		bytesEntry("OBJ_RDMA_MIN_SIZE", &s.RDMAMinSize, mib, 64*kib, gib, "shards of at least this length go by RDMA, smaller ones by TCP"),
		textEntry("OBJ_RDMA_DEVICES", &s.RDMADevices, "", checkDevices, "devices to use, in the same order on every node: device[:port][@address],…; empty is every port in use"),
		choiceEntry("OBJ_RDMA_FALLBACK", &s.RDMAFallback, "allow", "shards that RDMA does not carry: allow sends them by TCP and counts why, require fails them", "allow", "require"),
		s.derivable(&s.auto.inflight, bytesEntry("OBJ_RDMA_INFLIGHT_BYTES", &s.RDMAInflightBytes, baseInflightBytes, mib, maxInflightBytes, "bytes that are being read into one device at one time")),
		textEntry("OBJ_RDMA_TRAFFIC_CLASS", &s.RDMATrafficClass, "auto", checkClass, "traffic class of RDMA packets (DSCP times 4), 0 to 255; auto reads the lossless class from the host"),
		autoIntEntry("OBJ_RDMA_SERVICE_LEVEL", &s.RDMAServiceLevel, 15, "service level between nodes; auto is the priority of the traffic class on Ethernet and 0 on InfiniBand"),
		pkeyEntry("OBJ_RDMA_PKEY", &s.RDMAPKey, "InfiniBand partition between nodes; auto is the port's first full membership"),
		choiceEntry("OBJ_RDMA_PLAINTEXT", &s.RDMAPlaintext, "warn", "RDMA is not encrypted: with OBJ_SHARD_TLS=on, warn says so at start, refuse does not start", "warn", "refuse"),
		s.derivable(&s.auto.pool, bytesEntry("OBJ_RDMA_POOL_BYTES", &s.RDMAPoolBytes, 512*mib, 64*mib, maxPoolBytes, "registered memory for all shard buffers of the node; their own settings shrink or grow to fit it")),
	}
}

// internodeEntry is a switch with one more position.
func internodeEntry(name string, s *Settings) entry {
	return entry{name: name, kind: "choice", def: "off", bounds: "on|off|unchecked",
		help: "large shards between nodes go by RDMA; a node that cannot, or whose kept pfc-check says FAIL, refuses to start; unchecked is on although pfc-check says FAIL",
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
			if v != "on" && v != "off" && v != "unchecked" {
				return expected(v, "one of on, off, unchecked")
			}
			s.RDMAInternode, s.RDMAUnchecked = v != "off", v == "unchecked"
			return nil
		}}
}

// driveTable has what concerns drives and the work in the background.
func driveTable(s *Settings) []entry {
	return []entry{
		autoBytesEntry("OBJ_DRIVE_RESERVE_BYTES", &s.DriveReserveBytes, 0, 16*tib, 1, "no shard, and no body of a small object, is written to a drive with less free space; auto, and 0 as well, is min(max(5 %, 4 GiB), 10 % of the drive)"),
		autoBytesEntry("OBJ_DRIVE_BALLAST_BYTES", &s.DriveBallastBytes, 0, tib, 1, "file given up when a drive is full, so that metadata goes on; auto, and 0 as well, is min(1 GiB, 2 % of the drive); fixed when a drive is formatted"),
		autoBytesEntry("OBJ_DRIVE_SEGMENT_BYTES", &s.DriveSegmentBytes, 4*mib, 4*gib, 4*kib, "size of the segments that small shards share, a multiple of 4 KiB; auto, and 0 as well, is 1/64 of the drive, from 4 to 256 MiB; fixed when a drive is formatted"), // as shard/store's DriveConfig has it
		durationEntry("OBJ_DRIVE_STUCK_TIMEOUT", &s.DriveStuckTimeout, 30*time.Second, 5*time.Second, time.Hour, "a drive on which one write or sync takes longer is fenced: it takes no more writes"),
		intEntry("OBJ_DRIVE_WORKERS", &s.DriveWorkers, 32, 1, 1024, "reads that one drive serves at once; half as many writes of large shards beside them"),
		choiceEntry("OBJ_DRIVE_DIRECT_IO", &s.DirectIO, "auto", "O_DIRECT for shard writes: auto uses it where it works, on does not start a node with a drive where it does not, off never uses it", "auto", "on", "off"),

		durationEntry("OBJ_VERIFY_INTERVAL", &s.VerifyInterval, 24*time.Hour, 0, 365*24*time.Hour, "how often every shard is read and checked in the background; 0 never"),
		bytesEntry("OBJ_VERIFY_RATE_BYTES", &s.VerifyRateBytes, 32*mib, 64*kib, 100*gib, "bytes per second that the background check reads from each drive"),
		intEntry("OBJ_REPAIR_CONCURRENCY", &s.RepairConcurrency, 16, 1, 256, "blobs that one node repairs at once"),
		durationEntry("OBJ_REPAIR_AGE", &s.RepairAge, 30*time.Second, 0, 24*time.Hour, "least age of a repair row that a put left behind before repair touches it"),
		durationEntry("OBJ_GARBAGE_GRACE", &s.GarbageGrace, 15*time.Minute, 0, 7*24*time.Hour, "how long the shards of a deleted object stay for readers that have begun"),
	}
}
