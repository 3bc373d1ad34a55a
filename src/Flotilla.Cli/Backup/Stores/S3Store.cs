using Amazon.S3;
using Amazon.S3.Model;

namespace Flotilla.Cli.Backup.Stores;

/// <summary>A folder in an object store that speaks the protocol of S3. Owns the client.</summary>
/// <param name="client">The SDK's client.</param>
/// <param name="retries">Sends each request.</param>
/// <param name="bucket">The bucket.</param>
/// <param name="folder">Empty, or ends with a slash.</param>
internal sealed class S3Store(AmazonS3Client client, S3Retries retries, string bucket, string folder) : IStore
{
    /// <inheritdoc/>
    public string PathOf(string name) => $"s3://{bucket}/{folder}{name}";

    /// <inheritdoc/>
    public async Task<IReadOnlyList<(string Name, long Bytes)>> ListAsync(CancellationToken stop)
    {
        var files = new List<(string, long)>();
        var request = new ListObjectsV2Request { BucketName = bucket, Prefix = folder, Delimiter = "/" };
        do
        {
            var page = await retries.SendAsync($"list {PathOf("")}", (_, cancel) => client.ListObjectsV2Async(request, cancel), stop);
            files.AddRange((page.S3Objects ?? []).Select(file => (NameOf(file.Key), file.Size ?? 0)));
            request.ContinuationToken = page.IsTruncated == true ? page.NextContinuationToken : null;
        }
        while (request.ContinuationToken is not null);
        return files;
    }

    /// <inheritdoc/>
    public async Task<IStoredFile> OpenAsync(string name, CancellationToken stop)
    {
        var found = await retries.SendAsync(
            $"find {PathOf(name)}", (_, cancel) => client.GetObjectMetadataAsync(bucket, folder + name, cancel), stop);
        return new StoredObject(this, name, found.ContentLength);
    }

    /// <inheritdoc/>
    public async Task<IUpload> CreateAsync(string name, CancellationToken stop)
    {
        var begun = await retries.SendAsync(
            $"begin {PathOf(name)}", (_, cancel) => client.InitiateMultipartUploadAsync(bucket, folder + name, cancel), stop);
        return new S3Upload(client, retries, bucket, folder + name, begun.UploadId, cancel => OpenAsync(name, cancel));
    }

    /// <inheritdoc/>
    public Task DeleteAsync(string name, CancellationToken stop) =>
        DeleteAsync(PathOf(name), cancel => client.DeleteObjectAsync(bucket, folder + name, cancel), stop);

    /// <inheritdoc/>
    public async Task DeleteUnfinishedAsync(Func<string, bool> which, CancellationToken stop)
    {
        // One page of a thousand is enough: the next backup goes on.
        var page = await retries.SendAsync(
            $"list the uploads in {PathOf("")}", (_, cancel) => client.ListMultipartUploadsAsync(bucket, folder, cancel), stop);
        foreach (var upload in (page.MultipartUploads ?? []).Where(upload => which(NameOf(upload.Key))))
        {
            await DeleteAsync(
                $"parts of {upload.Key}", cancel => client.AbortMultipartUploadAsync(bucket, upload.Key, upload.UploadId, cancel), stop);
        }
    }

    /// <inheritdoc/>
    public void Dispose() => client.Dispose();

    private string NameOf(string key) => key.StartsWith(folder, StringComparison.Ordinal) ? key[folder.Length..] : "";

    private async Task DeleteAsync<T>(string what, Func<CancellationToken, Task<T>> request, CancellationToken stop)
    {
        try
        {
            await retries.SendAsync($"delete {what}", (_, cancel) => request(cancel), stop);
        }
        catch (FileNotFoundException)
        {
            // An attempt whose answer was lost has deleted it.
        }
    }

    private Task<int> ReadAsync(string name, long offset, Memory<byte> into, CancellationToken stop) => retries.SendAsync(
        $"read {PathOf(name)}",
        async (progress, cancel) =>
        {
            var range = new ByteRange(offset, offset + into.Length - 1);
            using var answer = await client.GetObjectAsync(new() { BucketName = bucket, Key = folder + name, ByteRange = range }, cancel);
            var read = 0;
            for (; read < into.Length; progress())
            {
                read += await answer.ResponseStream.ReadAtLeastAsync(into[read..], 1, throwOnEndOfStream: true, cancel);
            }

            return read;
        },
        stop);

    private sealed class StoredObject(S3Store store, string name, long bytes) : IStoredFile
    {
        public long Bytes => bytes;

        public Task ReadAsync(long offset, Memory<byte> into, CancellationToken stop) => store.ReadAsync(name, offset, into, stop);

        public void Dispose()
        {
        }
    }
}
