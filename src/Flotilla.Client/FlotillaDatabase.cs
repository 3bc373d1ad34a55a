using System.Collections.Concurrent;
using System.Globalization;
using System.Runtime.CompilerServices;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Contracts.Security;

namespace Flotilla.Client;

/// <summary>A connection to a Flotilla cluster. Thread-safe; create one instance for each cluster and reuse it.</summary>
/// <param name="options">The endpoints and other options. To use a connection string instead, call <see cref="Connect(string)"/>.</param>
public sealed class FlotillaDatabase(FlotillaClientOptions options) : IFlotillaDatabase, IDisposable
{
    /// <summary>The name of the <c>ActivitySource</c> and the <c>Meter</c> to which OpenTelemetry can subscribe.</summary>
    public const string TelemetryName = "Flotilla.Client";

    // A node takes request lines of 64 KiB.
    private const int MaxQueryLength = 65_000;

    private readonly CancellationTokenSource _closed = new();
    private readonly ConcurrentDictionary<QueueKeys, ShardClock> _clocks = [];
    private readonly Lazy<HttpClient> _watchHttpClient = new(() => FlotillaWatch.NewHttpClient(options));

    /// <summary>
    /// Gets the underlying low-level client, which returns outcomes instead of throwing exceptions. It also provides large batches and
    /// cluster administration.
    /// </summary>
    public FlotillaClient Client { get; } = new(options);

    /// <summary>
    /// Creates a database from a connection string, without connecting until the first call. By default, the database sends each call
    /// directly to the leader of its key, and combines concurrent calls into batches.
    /// </summary>
    /// <param name="connectionString">Addresses and options, such as <c>127.0.0.1:8001,127.0.0.1:8002,timeout=5s</c>.</param>
    /// <exception cref="FormatException">The connection string is not valid.</exception>
    /// <exception cref="CredentialsException">A certificate or token file in the connection string cannot be used.</exception>
    public static FlotillaDatabase Connect(string connectionString) => Connect(connectionString, TimeProvider.System);

    /// <summary>
    /// Creates a database from a connection string, with a custom clock for timeouts, retry delays and expiry times. Intended for tests.
    /// </summary>
    public static FlotillaDatabase Connect(string connectionString, TimeProvider timeProvider) =>
        Connect(connectionString, token: null, timeProvider);

    /// <summary>Creates a database from a connection string, with a callback that supplies the current authentication token.</summary>
    /// <param name="connectionString">Addresses and options, such as <c>127.0.0.1:8001,127.0.0.1:8002,timeout=5s</c>.</param>
    /// <param name="token">Returns the current token, and must return quickly. It is called immediately, and then at most once a second.
    /// Null for no callback.</param>
    /// <param name="timeProvider">The clock for timeouts, retry delays and expiry times; null for the system clock.</param>
    public static FlotillaDatabase Connect(string connectionString, Func<string>? token, TimeProvider? timeProvider = null)
    {
        ArgumentNullException.ThrowIfNull(connectionString);
        return new(ConnectionString.Parse(connectionString, token) with { TimeProvider = timeProvider ?? TimeProvider.System });
    }

    /// <inheritdoc/>
    public async ValueTask<FlotillaRecord?> GetAsync(FlotillaBytes key, CancellationToken cancel = default)
    {
        await LeaveContext();
        using var call = BeginCall("GET");
        var got = await Client.GetAsync(key.Memory, stale: false, cancel);
        return IsOk(call, got.Outcome, got.Error, cancel)
            ? RecordOf(key, got.Value, got.Type, got.Version, got.ExpiresAt)
            : null;
    }

    /// <inheritdoc/>
    public async ValueTask<IReadOnlyList<FlotillaRecord?>> GetManyAsync(IEnumerable<FlotillaBytes> keys, CancellationToken cancel = default)
    {
        var batches = keys.Chunk(FlotillaClient.KeysPerBatch).ToList();
        await LeaveContext();
        var records = new List<FlotillaRecord?>();
        foreach (var batch in batches)
        {
            using var call = BeginCall("GET_MANY");
            var results = await Client.BatchAsync([.. batch.Select(static key => BatchCommand.Get(key.Memory))], cancel: cancel);
            var worst = results.MaxBy(static result => result.Outcome); // CallOutcome is ordered from success to the worst failure.
            _ = IsOk(call, worst.Outcome, worst.Error, cancel); // Throws if any read has failed.
            records.AddRange(batch.Zip(results, static (key, got) => got.Outcome == CallOutcome.Ok
                ? RecordOf(key, got.Value, got.Type, got.Version, got.ExpiresAt)
                : null));
        }

        return records;
    }

    /// <inheritdoc/>
    public async ValueTask<RecordVersion> PutAsync(
        FlotillaBytes key, FlotillaBytes value, TimeSpan? timeToLive = null, CancellationToken cancel = default)
    {
        await LeaveContext();
        using var call = BeginCall("PUT");
        var life = timeToLive is null ? null : new PutOptions { TimeToLive = timeToLive };
        var put = await Client.PutAsync(key.Memory, value.ToStore(), life, cancel);
        return IsOk(call, put.Outcome, put.Error, cancel) ? VersionOf(put.Version) : throw Unexpected(put.Error);
    }

    /// <inheritdoc/>
    public ValueTask<RecordVersion?> TryPutAsync(
        FlotillaBytes key, FlotillaBytes value, RecordVersion ifVersion, TimeSpan? timeToLive = null, CancellationToken cancel = default) =>
        TryPutAsync(key, value, ifVersion, keepExpiry: false, timeToLive, cancel);

    /// <inheritdoc/>
    [OverloadResolutionPriority(-1)]
    public async ValueTask<RecordVersion?> TryPutAsync(
        FlotillaBytes key, FlotillaBytes value, RecordVersion ifVersion, bool keepExpiry, TimeSpan? timeToLive = null,
        CancellationToken cancel = default)
    {
        await LeaveContext();
        using var call = BeginCall("PUT");
        var isNew = ifVersion == RecordVersion.None;
        var condition = new PutOptions { IfAbsent = isNew, IfVersion = isNew ? null : ifVersion.ToString(), TimeToLive = timeToLive };
        var put = await Client.PutAsync(key.Memory, value.ToStore(), condition with { KeepExpiry = keepExpiry }, cancel);
        return IsOk(call, put.Outcome, put.Error, cancel) ? VersionOf(put.Version) : null;
    }

    /// <inheritdoc/>
    public ValueTask<bool> DeleteAsync(FlotillaBytes key, CancellationToken cancel = default) => DeleteAsync(key, null, cancel);

    /// <inheritdoc/>
    public ValueTask<bool> TryDeleteAsync(FlotillaBytes key, RecordVersion ifVersion, CancellationToken cancel = default) =>
        ifVersion == RecordVersion.None ? ValueTask.FromResult(false) : DeleteAsync(key, ifVersion.ToString(), cancel);

    /// <inheritdoc/>
    public async ValueTask<long> DeletePrefixAsync(FlotillaBytes prefix, CancellationToken cancel = default)
    {
        await LeaveContext();
        using var call = BeginCall("DELETE_PREFIX");
        var end = await Client.DeletePrefixAsync(prefix.Memory, cancel);
        return IsOk(call, end.Outcome, end.Error, cancel) ? end.Deleted : throw Unexpected(end.Error);
    }

    /// <inheritdoc/>
    public async ValueTask<bool> ExpireAsync(FlotillaBytes key, TimeSpan? timeToLive, CancellationToken cancel = default)
    {
        await LeaveContext();
        using var call = BeginCall("EXPIRE");
        var changed = await Client.ExpireAsync(key.Memory, timeToLive, cancel);
        return IsOk(call, changed.Outcome, changed.Error, cancel);
    }

    /// <inheritdoc/>
    public ValueTask<long> IncrementAsync(FlotillaBytes key, long delta = 1, CancellationToken cancel = default) =>
        IncrementAsync(key, delta, timeToLive: null, cancel);

    /// <inheritdoc/>
    [OverloadResolutionPriority(-1)]
    public async ValueTask<long> IncrementAsync(FlotillaBytes key, long delta, TimeSpan? timeToLive, CancellationToken cancel = default)
    {
        await LeaveContext();
        using var call = BeginCall("INCREMENT");
        var sum = await Client.IncrementAsync(key.Memory, delta, timeToLive, cancel);
        return IsOk(call, sum.Outcome, sum.Error, cancel) ? sum.Value : throw Unexpected(sum.Error);
    }

    /// <inheritdoc/>
    public async ValueTask<CommitResult> CommitAsync(AtomicBatch batch, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(batch);
        return await CommitAsync([.. batch.Steps], waitsForCapacity: true, cancel).ConfigureAwait(false);
    }

    /// <inheritdoc/>
    public IAsyncEnumerable<FlotillaRecord> ScanAsync(FlotillaBytes prefix, CancellationToken cancel = default) =>
        ScanRangeAsync(prefix: prefix, cancel: cancel);

    /// <inheritdoc/>
    public IAsyncEnumerable<FlotillaRecord> ScanRangeAsync(
        FlotillaBytes from = default, FlotillaBytes to = default, int limit = 0, FlotillaBytes prefix = default,
        CancellationToken cancel = default)
    {
        var range = new ScanRange(from, to, limit, prefix);
        return range.IsEmpty ? AsyncEnumerable.Empty<FlotillaRecord>() : ReadPagesAsync(range, cancel);
    }

    /// <inheritdoc/>
    public async IAsyncEnumerable<FlotillaChange> WatchAsync(
        FlotillaBytes prefix, FlotillaWatchOptions? options = null, [EnumeratorCancellation] CancellationToken cancel = default)
    {
        options ??= new FlotillaWatchOptions();
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(cancel, _closed.Token);
        var watch = FlotillaWatch.Prefix(Client, _watchHttpClient.Value, prefix.Memory.Span, options);
        var events = watch.ReadWithHeartbeatsAsync(ended.Token).GetAsyncEnumerator(ended.Token);
        await using var end = events.ConfigureAwait(false);
        while (await NextAsync(events, cancel).ConfigureAwait(false))
        {
            var (change, isCurrent) = events.Current;
            if (change is not null)
            {
                yield return ChangeOf(change);
            }
            else if (options.Heartbeat is not null)
            {
                var kind = isCurrent ? FlotillaChangeKind.Heartbeat : FlotillaChangeKind.Stalled;
                yield return new FlotillaChange(kind, default, default, RecordVersion.None, watch.Cursor!);
            }
        }
    }

    /// <summary>Closes all connections. Watches and calls in progress may fail with <see cref="ObjectDisposedException"/>.</summary>
    public void Dispose()
    {
        _closed.Cancel();
        Client.Dispose();
        if (_watchHttpClient.IsValueCreated)
        {
            _watchHttpClient.Value.Dispose();
        }
    }

    /// <summary>The clock of the shard that stores a queue.</summary>
    internal ShardClock ClockOf(QueueKeys queue)
    {
        ObjectDisposedException.ThrowIf(_closed.IsCancellationRequested, this);
        return _clocks.GetOrAdd(queue, static (queue, client) => new ShardClock(client, queue), Client);
    }

    /// <summary>Commits the steps of a batch. See also <see cref="KvRequest.WaitsForCapacity"/>.</summary>
    internal ValueTask<CommitResult> CommitAsync(AtomicStep[] steps, bool waitsForCapacity, CancellationToken cancel) =>
        Array.Exists(steps, static step => step is AtomicStep.Enqueue)
            ? new JobCommit(this, steps, waitsForCapacity).RunAsync(cancel)
            : CommitPlainAsync(steps, waitsForCapacity, cancel);

    /// <summary>Commits steps that enqueue no job.</summary>
    internal async ValueTask<CommitResult> CommitPlainAsync(AtomicStep[] steps, bool waitsForCapacity, CancellationToken cancel)
    {
        if (steps.Length == 0)
        {
            return new CommitResult(Committed: true);
        }

        await LeaveContext();
        using var call = BeginCall("COMMIT");
        var end = await Client.AtomicAsync(Array.ConvertAll(steps, static step => step.Command), waitsForCapacity, cancel);
        if (!IsOk(call, end.Outcome, end.Error, cancel))
        {
            var failed = steps.ElementAtOrDefault(end.Error?.Command ?? -1);
            return new CommitResult(Committed: false) { FailedCheck = failed as AtomicStep.Check };
        }

        // Only puts and increments give a record a version.
        RecordVersion[] versions = [.. steps.Zip(
            end.Results, static (step, done) => step is AtomicStep.Put or AtomicStep.Increment ? VersionOf(done.Version) : default)];
        return new CommitResult(Committed: true)
        {
            Version = Array.Find(versions, static version => version != RecordVersion.None),
            Versions = versions,
            Sums = [.. end.Results.Where((_, index) => steps[index] is AtomicStep.Increment)
                .Select(static sum => long.Parse(sum.Value.Span, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture))],
        };
    }

    /// <summary>Reads distinct keys as one consistent snapshot. Returns null if they do not fit into one request.</summary>
    internal async ValueTask<IReadOnlyList<FlotillaRecord?>?> TryGetTogetherAsync(
        IReadOnlyCollection<FlotillaBytes> keys, CancellationToken cancel)
    {
        if (keys.Sum(static key => KvRequest.EscapeQuery(key.Memory.Span).Length + 1) > MaxQueryLength)
        {
            return null;
        }

        await LeaveContext();
        using var call = BeginCall("GET_MANY");
        var got = await Client.GetManyAsync([.. keys.Select(static key => key.Memory)], stale: false, cancel);
        if (got.Outcome == CallOutcome.Failed)
        {
            // The caller falls back to independent reads.
            call?.End(got.Error!);
            return null;
        }

        var items = IsOk(call, got.Outcome, got.Error, cancel) ? got.Document!.Items : throw Unexpected(got.Error);
        var found = items.Select(RecordOf).ToDictionary(static record => record.Key);
        return [.. keys.Select(found.GetValueOrDefault)];
    }

    /// <summary>
    /// Switches to the thread pool if the caller runs on a UI thread or in a grain. Otherwise the client's continuations would wait for
    /// that context, and so would the other calls in the same batch.
    /// </summary>
    private static ConfiguredTaskAwaitable LeaveContext() => Task.CompletedTask.ConfigureAwait(
        SynchronizationContext.Current is null && TaskScheduler.Current == TaskScheduler.Default
            ? ConfigureAwaitOptions.None
            : ConfigureAwaitOptions.ForceYielding);

    /// <summary>False for a missing record and a condition that does not hold. Throws for all other failures.</summary>
    private static bool IsOk(MeasuredCall? call, CallOutcome outcome, CallError? error, CancellationToken cancel)
    {
        if (outcome is CallOutcome.Ok or CallOutcome.NotFound or CallOutcome.VersionMismatch)
        {
            call?.End(outcome);
            return outcome == CallOutcome.Ok;
        }

        call?.End(error!);
        var failure = FlotillaException.Of(outcome, error!);
        throw error!.Code is "interrupted" ? new OperationCanceledException(failure.Message, failure, cancel) : failure;
    }

    private static FlotillaException Unexpected(CallError? error) => FlotillaException.Of(CallOutcome.Failed, error!);

    private static RecordVersion VersionOf(string? text) => RecordVersion.TryParse(text, out var version)
        ? version
        : throw new FlotillaException(CallOutcome.Unknown, "bad_answer", "bad_answer: the answer has no version. Is this a Flotilla node?");

    internal static FlotillaRecord RecordOf(RecordDocument item) =>
        RecordOf(RecordBytes.KeyOf(item), RecordBytes.ValueOf(item), item.Type, item.Version, FlotillaRecord.ExpiryOf(item.ExpiresAtMs));

    private static FlotillaRecord RecordOf(
        FlotillaBytes key, ReadOnlyMemory<byte> value, string? type, string? version, DateTimeOffset? expiresAt) =>
        new(key, new FlotillaBytes(value) { ShownType = type }, VersionOf(version)) { Type = type, ExpiresAt = expiresAt };

    private static FlotillaChange ChangeOf(WatchedChange change) => new(
        change.Kind switch { "put" => FlotillaChangeKind.Put, "delete" => FlotillaChangeKind.Delete, _ => FlotillaChangeKind.Expire },
        RecordBytes.KeyOf(change.Record),
        new FlotillaBytes(RecordBytes.ValueOf(change.Record)) { ShownType = change.Record.Type },
        VersionOf(change.Record.Version),
        change.Cursor)
    {
        Digest = change.Record.Digest,
        Type = change.Record.Type,
    };

    private MeasuredCall? BeginCall(string operation)
    {
        ObjectDisposedException.ThrowIf(_closed.IsCancellationRequested, this);
        return MeasuredCall.Begin(operation, Client.Options.Endpoints[0], Client.Options.TimeProvider);
    }

    private async ValueTask<bool> DeleteAsync(FlotillaBytes key, string? ifVersion, CancellationToken cancel)
    {
        await LeaveContext();
        using var call = BeginCall("DELETE");
        var deleted = await Client.DeleteAsync(key.Memory, ifVersion, cancel);
        return IsOk(call, deleted.Outcome, deleted.Error, cancel);
    }

    private async IAsyncEnumerable<FlotillaRecord> ReadPagesAsync(ScanRange range, [EnumeratorCancellation] CancellationToken cancel)
    {
        var cursor = range.FirstCursor();
        var returned = 0L;
        do
        {
            var page = await ListAsync(range.Prefix, range.PageSize(returned), cursor, cancel).ConfigureAwait(false);
            foreach (var record in page.Items.Select(RecordOf))
            {
                if (range.EndsBefore(record.Key))
                {
                    yield break;
                }

                returned++;
                yield return record;
            }

            cursor = page.Cursor;
        }
        while (cursor is not null && returned < range.Limit);
    }

    /// <summary>Reads one page of a listing.</summary>
    internal async ValueTask<ListResponse> ListAsync(FlotillaBytes prefix, int limit, string? cursor, CancellationToken cancel)
    {
        await LeaveContext();
        using var call = BeginCall("SCAN");
        var page = await Client.ListAsync(prefix.Memory, limit, cursor, cancel);
        return IsOk(call, page.Outcome, page.Error, cancel) ? page.Document! : throw Unexpected(page.Error);
    }

    private async ValueTask<bool> NextAsync<T>(IAsyncEnumerator<T> events, CancellationToken cancel)
    {
        await LeaveContext();
        try
        {
            return await events.MoveNextAsync();
        }
        catch (WatchEndedException end)
        {
            throw FlotillaException.Of(end.Outcome, end.Error);
        }
        catch (OperationCanceledException)
        {
            cancel.ThrowIfCancellationRequested();
            ObjectDisposedException.ThrowIf(_closed.IsCancellationRequested, this);
            throw;
        }
    }
}
