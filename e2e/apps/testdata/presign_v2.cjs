// Prints the default presigned URLs of the AWS SDK for JavaScript v2 for one key as JSON.
const S3 = require("aws-sdk/clients/s3");

const [endpoint, Bucket, Key, UploadId, ResponseContentDisposition] = process.argv.slice(2);
const s3 = new S3({ endpoint, s3ForcePathStyle: true });

console.log(JSON.stringify({
  put: s3.getSignedUrl("putObject", { Bucket, Key }),
  get: s3.getSignedUrl("getObject", { Bucket, Key }),
  attachment: s3.getSignedUrl("getObject", { Bucket, Key, ResponseContentDisposition }),
  part: s3.getSignedUrl("uploadPart", { Bucket, Key, UploadId, PartNumber: 1 }),
}));
