"""RDMA for boto3 when OBJSTORE_RDMA is set. docs/training.md describes it.

The variable may change only the speed. So boto3 still does everything that a program can observe:
it checks the arguments, cuts the parts, computes checksums, handles the files and parses responses.
We take over only the sending of a finished request, which for `upload_file` is each UploadPart.

If we cannot send a request as botocore would, or fail in any way, botocore sends it. Every
exception that a program sees is therefore botocore's own.

hooks       Extends the class of boto3's S3 clients.
dispatch    Decides who sends each request.
managed     Marks the requests that belong to upload_file, download_file or their fileobj forms.
settings    What we need to know of a botocore client, and the options that we decline.
stores      What is known of each endpoint, and the shared Clients.
messages    Converts botocore's requests to ours, and our responses to botocore's.
operations  Sends each kind of request. buffers bounds its memory.
upload_body Reads the data of an upload. direct_write saves a download its copies.
"""
