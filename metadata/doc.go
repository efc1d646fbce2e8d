// Package metadata is the state of a metadata group: its rows, the commands that change them, and
// the queries that read them. It knows no Raft (host drives it), no network (router finds the
// leader) and no drives.
//
// All replicas must end up with the same rows. Machine.Apply is therefore a pure function of the
// group's state and the entry: it uses no copy of group 0, no clock, no randomness and no map
// iteration order. Even the texts of its errors are replicated state.
//
// # The path of a PUT
//
//  1. The gateway fills in a Command (types.go), command.go encodes it, and Raft commits it.
//  2. On each replica, machine.go decodes the entry, and validate.go checks its form.
//  3. A repeated request gets its first result: machine.go looks up the request ID, and writeid.go
//     the client's write ID.
//  4. apply_object.go has the blob checked (apply_blob.go), then the precondition and the version
//     that it replaces (versions.go), and then the quota (usage.go).
//  5. It writes the version's rows. apply_blob.go adds a repair row for each missing shard, and
//     turns a replaced version's blobs into garbage. changelog.go logs the change for subscribers.
//  6. answer.go encodes the Result. The host stores all of these rows in one batch.
//
// The host may first run these steps in parallel and without effect, to read ahead (rehearse.go).
//
// A GET sends a Query instead, which query.go answers through reader.go.
//
// # Rows and operations
//
// A bucket's rows lie in its span. keys.go lists their tags and keys. rows.go, values.go and
// codec.go encode them, as docs/formats/metadata.md specifies.
//
//	Rows       Operations                          Files
//	s          create, seal and drop a span        apply_span.go
//	l v n d m  put, delete and get a version       apply_object.go, versions.go, partindex.go
//	           list; look up many keys             list.go, listversions.go, getmany.go
//	           set tags and locks; expire          attributes.go, expire.go
//	u p e f    multipart uploads                   apply_upload.go
//	b r g a    land, report, abandon and collect   apply_blob.go, apply_repair.go
//	i          index blobs; replace a blob         pgindex.go, pgquery.go, replaceblob.go
//	c k        configure a bucket and its keys     settings.go, bucketkeys.go
//	q w y      recognize repeated requests         machine.go, retrytext.go, writeid.go, writewindow.go
//	j          subscribe, advance and trim         changelog.go, subscriber.go
//	h t z      replication's rules and progress    replication.go, replication_apply.go
//
// # Adding an operation
//
// A new Op needs its encoding and decoding in command.go, its checks in validate.go, its dispatch
// in machine.go, and a constant in internal/format. A command's version byte also says which
// optional fields follow (origin.go). Give the next optional field a bit set instead of another
// nested version.
package metadata
