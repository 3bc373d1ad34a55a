using Amazon.S3;
using Amazon.S3.Model;

namespace Flotilla.Backup.Stores;

/// <summary>A folder in an object store that speaks the protocol of S3. Owns the client.</summary>
/// <param name="client">The SDK's client.</param>
/// <param name="retries">Sends each request.</param>
/// <param name="bucket">The bucket.</param>
/// <param name="folder">The prefix of the objects' keys with a trailing slash; empty for the root of the bucket.</param>
internal sealed class S3Store(AmazonS3Client client, S3Retries retries, string bucket, string folder) : IStore
{
    /// <summary>The server-side encryption of new objects, such as <c>aws:kms</c>; null for the bucket's default.</summary>
    public string? Encryption { get; init; }

    /// <summary>The KMS key for new objects; null for the default one.</summary>
    public string? KmsKey { get; init; }

    /// <summary>The length of an upload's parts; null to choose it by the expected length of the file.</summary>
    public int? PartBytes { get; init; }

    /// <summary>Called if the store does not confirm the encryption, or refuses a temporary object.</summary>
    public required Action<string> Warn { get; init; }

    /// <inheritdoc/>
    public string PathOf(string name) => $"s3://{bucket}/{folder}{name}";

    /// <inheritdoc/>
    public async Task<IReadOnlyList<(string Name, long Bytes)>> ListAsync(CancellationToken stop)
    {
        var files = await ListByTokenAsync(stop) ?? await ListByMarkerAsync(stop);
        return [.. files.DistinctBy(static file => file.Key, StringComparer.Ordinal).Select(file => (NameOf(file.Key), file.Size ?? 0))];
    }

    /// <inheritdoc/>
    public Task<IStoredFile> OpenAsync(string name, CancellationToken stop) => OpenAsync(name, expectedEncryption: null, stop);

    /// <inheritdoc/>
    public async Task<IUpload> CreateAsync(string name, long expectedBytes, CancellationToken stop)
    {
        var request = new InitiateMultipartUploadRequest
        {
            BucketName = bucket,
            Key = folder + name,
            ServerSideEncryptionMethod = Encryption is null ? null : ServerSideEncryptionMethod.FindValue(Encryption),
            ServerSideEncryptionKeyManagementServiceKeyId = KmsKey,
        };
        var begun = await retries.SendAsync(
            $"begin {PathOf(name)}", (_, cancel) => client.InitiateMultipartUploadAsync(request, cancel), stop);
        return new S3Upload(client, retries, bucket, folder + name, begun.UploadId, cancel => OpenAsync(name, Encryption, cancel))
        {
            PartBytes = PartBytes ?? S3Upload.PartBytesFor(expectedBytes),
        };
    }

    /// <inheritdoc/>
    public Task<IUpload> CreateCheckedAsync(string name, long expectedBytes, Func<IStoredFile, Task> check, CancellationToken stop) =>
        S3Replacement.BeginAsync(this, name, expectedBytes, check, stop);

    /// <inheritdoc/>
    public Task DeleteAsync(string name, CancellationToken stop) =>
        DeleteAsync(PathOf(name), cancel => client.DeleteObjectAsync(bucket, folder + name, cancel), stop);

    /// <inheritdoc/>
    public async Task DeleteUnfinishedAsync(Func<string, bool> isUnneeded, CancellationToken stop)
    {
        // One page of a thousand uploads is enough, because the next backup continues the cleanup.
        var page = await retries.SendAsync(
            $"list the uploads in {PathOf("")}", (_, cancel) => client.ListMultipartUploadsAsync(bucket, folder, cancel), stop);
        foreach (var upload in (page.MultipartUploads ?? []).Where(upload => isUnneeded(NameOf(upload.Key))))
        {
            await DeleteAsync(
                $"parts of {upload.Key}", cancel => client.AbortMultipartUploadAsync(bucket, upload.Key, upload.UploadId, cancel), stop);
        }
    }

    /// <inheritdoc/>
    public void Dispose() => client.Dispose();

    private string NameOf(string key) => key.StartsWith(folder, StringComparison.Ordinal) ? key[folder.Length..] : "";

    private async Task<IStoredFile> OpenAsync(string name, string? expectedEncryption, CancellationToken stop)
    {
        var found = await retries.SendAsync(
            $"find {PathOf(name)}", (_, cancel) => client.GetObjectMetadataAsync(bucket, folder + name, cancel), stop);
        if (expectedEncryption is not null && found.ServerSideEncryptionMethod?.Value != expectedEncryption)
        {
            Warn($"{PathOf(name)} may not be encrypted: the object store does not confirm --s3-encryption {expectedEncryption}");
        }

        return new StoredObject(this, name, found.ContentLength);
    }

    // Returns null if a truncated page has no new continuation token, as with a store that supports only version 1 of ListObjects.
    private async Task<List<S3Object>?> ListByTokenAsync(CancellationToken stop)
    {
        var files = new List<S3Object>();
        var seenTokens = new HashSet<string>(StringComparer.Ordinal);
        var request = new ListObjectsV2Request { BucketName = bucket, Prefix = folder, Delimiter = "/" };
        while (true)
        {
            var page = await retries.SendAsync($"list {PathOf("")}", (_, cancel) => client.ListObjectsV2Async(request, cancel), stop);
            files.AddRange(page.S3Objects ?? []);
            if (page.IsTruncated != true)
            {
                return files;
            }

            request.ContinuationToken = page.NextContinuationToken;
            var isNewToken = !string.IsNullOrEmpty(request.ContinuationToken) && seenTokens.Add(request.ContinuationToken);
            if (!isNewToken)
            {
                return null;
            }
        }
    }

    private async Task<List<S3Object>> ListByMarkerAsync(CancellationToken stop)
    {
        var files = new List<S3Object>();
        var seenMarkers = new HashSet<string>(StringComparer.Ordinal);
        var request = new ListObjectsRequest { BucketName = bucket, Prefix = folder, Delimiter = "/" };
        while (true)
        {
            var page = await retries.SendAsync($"list {PathOf("")}", (_, cancel) => client.ListObjectsAsync(request, cancel), stop);
            files.AddRange(page.S3Objects ?? []);
            if (page.IsTruncated != true)
            {
                return files;
            }

            // A marker that repeats would list the same page forever.
            request.Marker = page.NextMarker ?? files.LastOrDefault()?.Key;
            var isNewMarker = !string.IsNullOrEmpty(request.Marker) && seenMarkers.Add(request.Marker);
            if (!isNewMarker)
            {
                throw new StoreException($"the object store lists only a part of {PathOf("")}, and does not continue: name a file");
            }
        }
    }

    private async Task DeleteAsync<T>(string what, Func<CancellationToken, Task<T>> request, CancellationToken stop)
    {
        try
        {
            await retries.SendAsync($"delete {what}", (_, cancel) => request(cancel), stop);
        }
        catch (FileNotFoundException)
        {
            // An earlier attempt, whose response was lost, has already deleted the object.
        }
    }

    private Task<int> ReadAsync(string name, long offset, Memory<byte> into, CancellationToken stop) => retries.SendAsync(
        $"read {PathOf(name)}",
        async (progress, cancel) =>
        {
            var range = new ByteRange(offset, offset + into.Length - 1);
            using var answer = await client.GetObjectAsync(new() { BucketName = bucket, Key = folder + name, ByteRange = range }, cancel);
            var read = 0;
            while (read < into.Length)
            {
                read += await answer.ResponseStream.ReadAtLeastAsync(into[read..], 1, throwOnEndOfStream: true, cancel);
                progress();
            }

            return read;
        },
        stop);

    private sealed class StoredObject(S3Store store, string name, long bytes) : IStoredFile
    {
        public long Bytes => bytes;

        public int MaxReads => 4;

        public Task ReadAsync(long offset, Memory<byte> into, CancellationToken stop) => store.ReadAsync(name, offset, into, stop);

        public void Dispose()
        {
        }
    }
}
