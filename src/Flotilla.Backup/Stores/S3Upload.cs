using System.Numerics;
using Amazon.S3;
using Amazon.S3.Model;
using Amazon.Util;
using Flotilla.Contracts;

namespace Flotilla.Backup.Stores;

/// <summary>A multipart upload. One part is uploaded while the next one is filled. The object appears only at the end.</summary>
/// <param name="client">The SDK's client.</param>
/// <param name="retries">Sends each request.</param>
/// <param name="bucket">The bucket.</param>
/// <param name="key">The key of the object.</param>
/// <param name="id">The ID that the store has given the upload.</param>
/// <param name="open">Opens the finished object, to confirm that the store has completed the upload.</param>
internal sealed class S3Upload(
    AmazonS3Client client, S3Retries retries, string bucket, string key, string id, Func<CancellationToken, Task<IStoredFile>> open)
    : IUpload
{
    /// <summary>The maximum size of a part.</summary>
    public const int MaxPartBytes = 1 << 30;

    private const int MaxParts = 10_000;

    private static readonly TimeSpan AbortTimeout = TimeSpan.FromSeconds(3);

    private readonly CancellationTokenSource _abandoned = new();
    private readonly List<PartETag> _parts = [];
    private MemoryStream _nextPart = new();
    private MemoryStream _sentPart = new();
    private Task _sending = Task.CompletedTask;
    private int _nextPartNumber = 1;
    private long _bytes;
    private bool _isComplete;

    /// <summary>The length of all parts but the last. Some stores refuse parts that differ.</summary>
    public required int PartBytes { get; init; }

    private int FreeBytesInPart => PartBytes - (int)_nextPart.Length;

    /// <summary>
    /// Chooses a part size that lets the file grow to four times its expected length: a power of two, and at least 16 MiB.
    /// </summary>
    public static int PartBytesFor(long expectedBytes)
    {
        const int MinPartBytes = 16 << 20;
        const int PartsForExpectedLength = MaxParts / 4;
        var partBytes = Math.Clamp(expectedBytes / PartsForExpectedLength, MinPartBytes, MaxPartBytes);
        return (int)BitOperations.RoundUpToPowerOf2((uint)partBytes);
    }

    /// <inheritdoc/>
    public async ValueTask WriteAsync(ReadOnlyMemory<byte> bytes, CancellationToken stop)
    {
        // A full part is sent only when more bytes follow, so the last part, which CompleteAsync sends, is never empty.
        while (bytes.Length > FreeBytesInPart)
        {
            var space = FreeBytesInPart;
            if (_nextPartNumber == MaxParts)
            {
                throw new StoreException($"{key} needs over {MaxParts:N0} parts of {PartBytes >> 20} MiB: give a larger --s3-part-size");
            }

            await _nextPart.WriteAsync(bytes[..space], stop);
            bytes = bytes[space..];
            await StartSendingPartAsync(stop);
        }

        await _nextPart.WriteAsync(bytes, stop);
    }

    /// <inheritdoc/>
    public async Task CompleteAsync(CancellationToken stop)
    {
        await StartSendingPartAsync(stop);
        await _sending.WaitAsync(stop);
        try
        {
            await retries.SendAsync($"complete {key}", SendCompletionAsync, stop);
        }
        catch (FileNotFoundException)
        {
            // An earlier attempt, whose response was lost, may have completed the upload.
        }

        // S3 sends status 200 before it knows the outcome, so a truncated response looks like success.
        if (!await IsStoredAsync(stop))
        {
            throw new StoreException($"the object store has not completed {key}");
        }

        _isComplete = true;
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _abandoned.CancelAsync();
        await _sending.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _abandoned.Dispose();
        if (!_isComplete)
        {
            // If this fails, the parts remain, invisible in listings, until a later backup with --keep deletes them.
            using var limit = new TimeLimit(AbortTimeout, retries.Time, default);
            Task aborting = client.AbortMultipartUploadAsync(bucket, key, id, limit.Token);
            await aborting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // A store may need minutes to join the parts. Meanwhile it sends spaces, which count as progress.
    private async Task<CompleteMultipartUploadResponse> SendCompletionAsync(Action progress, CancellationToken stop)
    {
        S3Http.Progress.Value = progress;
        return await client.CompleteMultipartUploadAsync(new() { BucketName = bucket, Key = key, UploadId = id, PartETags = _parts }, stop);
    }

    /// <summary>Waits until the previous part is stored, swaps the two buffers, and starts to upload the buffer that was filled.</summary>
    private async Task StartSendingPartAsync(CancellationToken stop)
    {
        await _sending.WaitAsync(stop);
        (_nextPart, _sentPart) = (_sentPart, _nextPart);
        _nextPart.SetLength(0);
        _bytes += _sentPart.Length;
        var number = _nextPartNumber++;
        _sending = Task.Run(() => SendPartAsync(number), _abandoned.Token);
    }

    private async Task SendPartAsync(int number)
    {
        var stored = await retries.SendAsync(
            $"store part {number} of {key}",
            async (progress, cancel) =>
            {
                using var body = new MemoryStream(_sentPart.GetBuffer(), 0, (int)_sentPart.Length);
                var part = new UploadPartRequest
                {
                    BucketName = bucket,
                    Key = key,
                    UploadId = id,
                    PartNumber = number,
                    InputStream = body,
                    MD5Digest = AWSSDKUtils.GenerateMD5ChecksumForStream(body),
                    UseChunkEncoding = false,
                    StreamTransferProgress = (_, _) => progress(),
                };
                return await client.UploadPartAsync(part, cancel);
            },
            _abandoned.Token);
        _parts.Add(new PartETag(number, stored.ETag));
    }

    // Whether the object under the key is this upload, and not an older one. Comparing the length and the last bytes is enough, because a
    // backup ends with its random ID.
    private async Task<bool> IsStoredAsync(CancellationToken stop)
    {
        using var stored = await open(stop);
        if (stored.Bytes != _bytes)
        {
            return false;
        }

        var storedEnd = new byte[Math.Min(_sentPart.Length, 1024)];
        await stored.ReadAsync(_bytes - storedEnd.Length, storedEnd, stop);
        return _sentPart.GetBuffer().AsSpan(0, (int)_sentPart.Length).EndsWith(storedEnd);
    }
}
