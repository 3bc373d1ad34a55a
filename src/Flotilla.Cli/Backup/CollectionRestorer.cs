using Flotilla.Cli.Load;
using Flotilla.Cli.Rebuild;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Data;
using Flotilla.Server;
using Flotilla.Shards.Collections;
using Flotilla.Shards.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.Backup;

/// <summary>
/// Restores the collections of a backup. Their pages are far from their records in a shard's image, so both wait on the disk until it
/// ends. They are never put as they are: their ids could collide, and a malformed page would stop the replicas.
/// </summary>
internal sealed class CollectionRestorer(FlotillaClient client, RetryBudget budget) : IDisposable
{
    private readonly ClusterCollections _cluster = new(client, budget);
    private RecordSpool? _spool;
    private long _stored;
    private long _expired;
    private long _failed;
    private string? _firstProblem;

    /// <summary>Says that some collections could not be built; null if all could.</summary>
    public LoadFailure? Failure =>
        _failed == 0 ? null : new($"collections that are not restored: {_failed:N0}. The first: {_firstProblem}", ExitCode.Failed);

    /// <summary>Collections stored.</summary>
    public long Stored => Interlocked.Read(ref _stored);

    /// <summary>Collections left out because they had expired.</summary>
    public long Expired => Interlocked.Read(ref _expired);

    /// <summary>Whether a record is a collection or hidden, so that no client may put it.</summary>
    public static bool Takes(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => HiddenRange.Contains(key) || RootOf(value) is not null;

    /// <summary>As <see cref="Root.Read"/>, and without a copy of strings.</summary>
    public static Root? RootOf(ReadOnlySpan<byte> value) => RecordTypes.Of(value) == RecordType.String ? null : Root.Read(value.ToArray());

    /// <summary>Keeps a record of the present image.</summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs)
    {
        try
        {
            (_spool ??= new RecordSpool()).Add(key, value, expiresAtMs);
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            throw new IOException($"the collections of a shard need room in {Path.GetTempPath()} (TMPDIR): {problem.Message}", problem);
        }
    }

    /// <summary>Builds the collections of the image that has ended.</summary>
    /// <exception cref="CopyException">The cluster has not answered for too long.</exception>
    public async Task BuildAsync(int workers, CancellationToken stop)
    {
        using var spool = _spool;
        _spool = null;
        if (spool is not null)
        {
            spool.Flush();
            var options = new ParallelOptions { MaxDegreeOfParallelism = workers, CancellationToken = stop };
            await Parallel.ForEachAsync(spool.Visible(), options, (record, cancel) => BuildAsync(spool, record, cancel));
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _spool?.Dispose();

    private async ValueTask BuildAsync(RecordSpool spool, Record record, CancellationToken stop)
    {
        var (key, time) = (record.Key.ToArray(), client.Options.TimeProvider);
        if (record.ExpiresAtMs > 0 && record.ExpiresAtMs <= time.UtcMs())
        {
            Interlocked.Increment(ref _expired);
            return;
        }

        var source = new CollectionSource(RecordTypes.Of(record.Value.Span), key, command =>
            Task.FromResult(RespReplyReader.ReadAll(new StoredCollection(record, spool.Find, time.UtcMs()).Read(command).Span)[0]));
        try
        {
            if (await _cluster.BuildAsync(source, key, record.ExpiresAtMs, stop) is { } error)
            {
                throw new CopyException($"the cluster refused {Printable.Field(key)}: {error.Message} ({error.Code})");
            }

            Interlocked.Increment(ref _stored);
        }
        catch (CopyException problem) when (budget.Failure is null)
        {
            // One collection must not keep the rest of a backup from being restored.
            Interlocked.CompareExchange(ref _firstProblem, problem.Message, null);
            Interlocked.Increment(ref _failed);
        }
    }
}
