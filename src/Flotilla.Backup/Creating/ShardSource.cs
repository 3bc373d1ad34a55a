using System.Buffers.Binary;
using System.Net;
using System.Runtime.CompilerServices;
using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Data;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Creating;

/// <summary>
/// Downloads shards from nodes into a backup, one at a time. One download of a shard is called an "image". For an incremental backup, the
/// node first sends a fingerprint (a hash) of each value, and only the changed values are then fetched. A "backup snapshot" is the
/// consistent state of all shards that nodes keep during a backup. Not thread-safe, except <see cref="Records"/>.
/// </summary>
/// <param name="options">
/// The endpoints forward a request if a node can't be reached directly. The timeout limits how long a node may send nothing.
/// </param>
/// <param name="connections">Replaces the sockets of this machine, as in the simulator.</param>
internal sealed class ShardSource(FlotillaClientOptions options, HttpClient? connections = null) : IDisposable
{
    /// <summary>Fetching one value by key costs a node about as much as sending this many small records sequentially.</summary>
    private const int RecordsPerLookup = 10;

    /// <summary>Up to this number, changed values are always fetched by their keys.</summary>
    private const int FewValues = 1000;

    private readonly HttpClient _http =
        connections ?? DirectHttp.Client(TimeSpan.FromSeconds(1), Timeout.InfiniteTimeSpan, options.Credentials, options.TimeProvider);

    private readonly HashSet<HostPort> _unreachable = [];
    private long _records;

    /// <summary>The number of records received so far. Thread-safe.</summary>
    public long Records => Volatile.Read(ref _records);

    /// <summary>
    /// Whether nodes can send fingerprints first, and then only the values that an incremental backup lacks. Requires a backup snapshot.
    /// </summary>
    public bool UsesFingerprints { get; init; }

    /// <summary>
    /// Whether computing the digest of the records is skipped, because the verification of the finished backup computes it.
    /// </summary>
    public bool SkipsDigest { get; init; }

    /// <summary>Which image provides the records of each slot, among those received so far.</summary>
    public SlotCover Cover { get; private set; } = new();

    /// <summary>Whether the node that was asked last answered that it does not have the backup snapshot.</summary>
    public bool IsSnapshotGone { get; private set; }

    /// <summary>When data last arrived, in milliseconds of the client's clock.</summary>
    public long LastReceivedMs { get; private set; } = options.TimeProvider.MonotonicMs();

    /// <summary>
    /// Fetches a shard from one node. Returns null if the whole shard is in the file. Otherwise returns the reason, and the partial image
    /// is ignored. Throws if the file can't be written.
    /// </summary>
    /// <exception cref="RefusedException">The request was refused, and a retry would not help.</exception>
    public async Task<string?> TryFetchAsync(
        string node, HostPort http, BackupShard shard, string snapshotId, BackupWriter backup, CancellationToken cancel)
    {
        IsSnapshotGone = false;
        var path = $"/backup?shard={shard.Shard}&view={snapshotId}&node={Uri.EscapeDataString(node)}";

        // The node's own address is tried first. The other endpoints can forward the request to the node.
        var endpoints = options.Endpoints.Prepend(http).Distinct().ToList();
        if (_unreachable.IsSupersetOf(endpoints))
        {
            _unreachable.Clear(); // No node is left to try, so try the unreachable ones again.
        }

        string? reason = null;
        var errors = new List<CallError>();
        foreach (var endpoint in endpoints.Where(endpoint => !_unreachable.Contains(endpoint)).ToList())
        {
            if (await TryFetchViaAsync(endpoint, path, shard, backup, cancel) is not { } failure)
            {
                return null;
            }

            reason = failure.Message;
            if (failure.Error is { } error)
            {
                errors.Add(error);
            }

            if (failure.IsSilent || IsSnapshotGone)
            {
                break; // An unresponsive node won't answer a forwarded request either. Another node may have the shard.
            }
        }

        RefusedException.Check(errors, endpoints.Count);
        return reason;
    }

    /// <summary>Forgets the images received so far.</summary>
    public void Clear()
    {
        Cover = new();
        Volatile.Write(ref _records, 0);
    }

    /// <inheritdoc/>
    public void Dispose() => _http.Dispose();

    /// <summary>Fetches a shard through one address. Returns null if the whole image is in the file.</summary>
    private async Task<NodeFailure?> TryFetchViaAsync(
        HostPort from, string path, BackupShard shard, BackupWriter backup, CancellationToken cancel)
    {
        var url = $"http://{from}{path}";
        var recordsBefore = _records;
        var isComplete = false;
        try
        {
            var fetchesFingerprints = UsesFingerprints && backup.HasBaseOf(shard.Shard);
            var blocks = await FetchImageAsync(url, shard, backup, hasValues: !fetchesFingerprints, cancel);

            // If many values have changed, downloading the whole shard again is cheaper than fetching them by key.
            if (backup.MissingValues > Math.Max(FewValues, blocks.Records / RecordsPerLookup))
            {
                backup.DropImage();
                Volatile.Write(ref _records, recordsBefore);
                blocks = await FetchImageAsync(url, shard, backup, hasValues: true, cancel);
            }

            await backup.EndImageAsync(cancel);
            Cover.End(blocks.Owned, blocks.Frozen);
            isComplete = true;
            return null;
        }
        catch (NodeFailure failure)
        {
            if (failure.IsUnreached)
            {
                _unreachable.Add(from);
            }

            return failure;
        }
        catch (BackupDamagedException damage) when (damage.File is null)
        {
            // Damage that names no file is in the node's response, so another node may succeed.
            return new NodeFailure(damage.Message);
        }
        finally
        {
            if (!isComplete)
            {
                Volatile.Write(ref _records, recordsBefore);
            }
        }
    }

    /// <summary>Streams one image into the backup. Without <paramref name="hasValues"/>, the node sends fingerprints instead.</summary>
    private async Task<ShardBlocks> FetchImageAsync(
        string url, BackupShard shard, BackupWriter backup, bool hasValues, CancellationToken cancel)
    {
        ValueSource? changedValues = hasValues ? null : keys => FetchValuesAsync(url, keys, cancel);
        await backup.BeginImageAsync(shard.Shard, changedValues, cancel);
        Cover.Begin();
        using var request = new HttpRequestMessage(HttpMethod.Get, hasValues ? url : $"{url}&salt={backup.Salt:x16}");
        await using var body = await SendAsync(request, cancel);
        var frames = new BackupFrameReader(body);
        var firstFrame = await AsNodeFailure(NextAsync(frames, cancel), cancel);
        firstFrame.Require(
            firstFrame.Kind == BackupFrameKind.Shard && BackupShard.Decode(firstFrame) == shard,
            "the node sent another shard, or the shard of another cluster");
        using var digest = new ContentDigest();

        // The parser's callback can't await. So it collects the records of one frame, and the loop below writes them to the file.
        var records = new List<Change>();
        var blocks = new ShardBlocks((key, value, version, expiresAtMs) =>
        {
            records.Add(Change.Of(key, value, expiresAtMs));
            backup.ModeEpoch = Math.Max(backup.ModeEpoch, Renewal.Above(version));

            // Hidden records, such as the pages of collections, are stored but not counted.
            if (!HiddenRange.Contains(key))
            {
                Cover.Add(Slot.Of(key), hasValues && !SkipsDigest ? digest.Of(key, value) : 0);
                Volatile.Write(ref _records, _records + 1);
            }
        });
        while (true)
        {
            var frame = await AsNodeFailure(NextAsync(frames, cancel), cancel);
            var endsImage = blocks.Take(frame);
            if (endsImage)
            {
                break;
            }

            if (blocks.IsInHead)
            {
                await backup.AddHeadAsync(frame.Content, cancel);
            }

            foreach (var record in records)
            {
                await backup.AddAsync(record, cancel);
            }

            records.Clear();
            LastReceivedMs = options.TimeProvider.MonotonicMs();
        }

        if (!hasValues)
        {
            // The backup snapshot accepts the next request only after this response has ended.
            _ = await AsNodeFailure(frames.ReadAsync(cancel).AsTask(), cancel);
        }

        return blocks;
    }

    private async IAsyncEnumerable<byte[]> FetchValuesAsync(
        string url, ReadOnlyMemory<byte> keys, [EnumeratorCancellation] CancellationToken cancel)
    {
        using var request = new HttpRequestMessage(HttpMethod.Post, url) { Content = new ReadOnlyMemoryContent(keys) };
        await using var body = await SendAsync(request, cancel);
        while (await AsNodeFailure(ReadValueAsync(body, cancel), cancel) is { } value)
        {
            LastReceivedMs = options.TimeProvider.MonotonicMs();
            yield return value;
        }
    }

    /// <summary>Reads one length-prefixed value. Returns null at the end of the response.</summary>
    private static async Task<byte[]?> ReadValueAsync(Stream body, CancellationToken cancel)
    {
        var head = new byte[sizeof(uint)];
        if (await body.ReadAtLeastAsync(head, head.Length, throwOnEndOfStream: false, cancel) < head.Length)
        {
            return null;
        }

        var length = BinaryPrimitives.ReadUInt32LittleEndian(head);
        if (length > SectionReader.LongestItemBytes)
        {
            throw new NodeFailure("it sent a value that is too long");
        }

        var value = new byte[length];
        await body.ReadExactlyAsync(value, cancel);
        return value;
    }

    /// <summary>Returns the body of a successful response. Disposing the stream ends the request.</summary>
    private async Task<Stream> SendAsync(HttpRequestMessage request, CancellationToken cancel)
    {
        using var idleTimeout = new TimeLimit(options.Timeout, options.TimeProvider, cancel);
        var answer = await AsNodeFailure(_http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, idleTimeout.Token), cancel);
        if (answer.IsSuccessStatusCode)
        {
            return new ReadTimeoutStream(await answer.Content.ReadAsStreamAsync(cancel), options.Timeout, options.TimeProvider);
        }

        using (answer)
        {
            IsSnapshotGone = answer.StatusCode == HttpStatusCode.NotFound;
            var error = await AsNodeFailure(RefusedException.ErrorOfAsync(answer, idleTimeout.Token), cancel);
            throw new NodeFailure($"{error.Message} ({error.Code})") { Error = error };
        }
    }

    private static async Task<BackupFrame> NextAsync(BackupFrameReader frames, CancellationToken cancel) =>
        await frames.ReadAsync(cancel) ?? throw new BackupDamagedException("the stream ended unexpectedly", frames.Offset);

    /// <summary>
    /// Awaits a task, and reports its errors as a failure of the node or the network, after which another node may succeed. Failures to
    /// write the file are never caught here.
    /// </summary>
    private async Task<T> AsNodeFailure<T>(Task<T> task, CancellationToken cancel)
    {
        try
        {
            return await task;
        }
        catch (OperationCanceledException) when (!cancel.IsCancellationRequested)
        {
            throw new NodeFailure($"it was silent for {Durations.Show(options.Timeout)}") { IsSilent = true };
        }
        catch (Exception e) when (e is HttpRequestException or IOException)
        {
            throw new NodeFailure(e.Message)
            {
                Error = RefusedException.TlsErrorOf(e),
                IsSilent = e.InnerException is OperationCanceledException,
                IsUnreached = (e as HttpRequestException)?.HttpRequestError
                    is HttpRequestError.ConnectionError or HttpRequestError.NameResolutionError or HttpRequestError.SecureConnectionError,
            };
        }
    }

    private sealed class NodeFailure(string message) : Exception(message)
    {
        /// <summary>The node's answer, or why its certificate is rejected; null for other failures.</summary>
        public CallError? Error { get; init; }

        /// <summary>Nothing arrived for too long.</summary>
        public bool IsSilent { get; init; }

        /// <summary>The connection could not be made.</summary>
        public bool IsUnreached { get; init; }
    }
}
