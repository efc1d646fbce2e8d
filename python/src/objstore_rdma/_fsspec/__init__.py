"""The s3fs subclass that fsspec uses when OBJSTORE_RDMA is set. docs/training.md describes it.

filesystem  The class, which gives object data to a Client.
s3fs_class  Makes s3fs.S3FileSystem() return it.
unsupported Leaves an s3fs alone that is too old, or whose private parts have changed.
metadata    A base class, for the calls that stay with s3fs: list, copy and delete.
listings    Another, which limits what s3fs's cached listings may answer.
nodes       Identification of the store, and failover for those calls.
clients     The Clients of a file system, with the settings that options has translated.
reader      Files open for reading, with readahead.
writer      Files open for writing, which upload through sinks.
transfers   The other data calls. threads keeps them off the event loop.
downloads   Lets the small files of one get share requests.
errors      s3fs's exception types.
"""
