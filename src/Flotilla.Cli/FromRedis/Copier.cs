using Flotilla.Backup;
using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Copies the keys of a Redis into Flotilla, in rounds. A round ends when all its puts are acknowledged, and then the position is saved.
/// Keys that can't be copied are skipped: <see cref="Comparison"/> reports them, including those skipped before an interruption.
/// </summary>
internal sealed class Copier(RedisSource source, KeyReader reader, FlotillaClient client, CopyRetries retries)
{
    /// <summary>Batches that are under way at a time.</summary>
    public const int Workers = 8;

    private const int PagesPerRound = 10;
    private long _keysRead;
    private long _copied;
    private int _tooLargeCount;

    /// <summary>Keys stored in this run.</summary>
    public long Copied => Interlocked.Read(ref _copied);

    /// <summary>Whether the progress file has a position from which to resume.</summary>
    public bool IsUnfinished { get; private set; }

    /// <summary>Copies all keys, or the rest of them. Deletes the progress file at the end.</summary>
    /// <param name="name">Names the source and the pattern.</param>
    /// <param name="path">The progress file.</param>
    /// <param name="force">Copies even if Flotilla has records that the copy may replace.</param>
    /// <param name="isFinal">Whether to start over after an interrupted copy, whose keys may have changed since.</param>
    public async Task RunAsync(string name, string path, bool force, bool isFinal)
    {
        // This text identifies the copy, so that a progress file of another source or another cluster is not resumed.
        var status = await retries.ReadAsync(() => client.StatusAsync(retries.Stop));
        var copyId = $"{name} into {status.ClusterId}";
        var progress = new CopyProgress(CopyProgress.PresentFormat, copyId, source.Layout, new ScanPosition());
        var earlier = CopyProgress.Read(path);

        // A new copy must not overwrite records. A resumed one finds the records that it has written itself.
        if (earlier?.Copy != copyId && !force)
        {
            foreach (var database in source.Databases.Where(source.Has))
            {
                await ThrowIfHasRecordsAsync(source.PrefixOf(database));
            }
        }

        if (isFinal && earlier is not null)
        {
            retries.Say("starting over: with --delete-extra all keys are copied");
        }
        else if (earlier?.Copy == copyId && earlier.Layout == source.Layout)
        {
            progress = earlier;
            retries.Say($"continues after {earlier.Position.Keys:N0} keys (remove {path} to start over)");
        }
        else if (earlier is not null)
        {
            var reason = earlier.Copy == copyId ? "Redis has restarted or moved slots" : $"{path} is for another copy";
            retries.Say($"starting over: {reason}");
        }

        _keysRead = progress.Position.Keys;
        var allKeys = await source.CountAsync();
        var total = source.Match is [(byte)'*'] ? allKeys : 0; // How many keys match any other pattern is unknown.
        await retries.ShowAsync("copying", total, () => Interlocked.Read(ref _keysRead), async () =>
        {
            await using var pages = source.ScanAsync(progress.Position).GetAsyncEnumerator(CancellationToken.None);
            var position = progress.Position;
            while (position is not null)
            {
                (progress with { Position = position }).Write(path);
                IsUnfinished = true;
                position = await RoundAsync(pages);
            }
        });
        File.Delete(path);
        IsUnfinished = false;
    }

    /// <summary>Throws if Flotilla already has a record that the copy of one database might replace.</summary>
    private async Task ThrowIfHasRecordsAsync(ReadOnlyMemory<byte> prefix)
    {
        var matching = RedisDatabase.KeyOf(prefix, Glob.PrefixOf(source.Match));
        string? cursor = null;
        do
        {
            // Usually the first record decides, so the first page has only one.
            var pageSize = cursor is null ? 1 : 1000;
            var page = await retries.ReadAsync(() => client.ListAsync(matching, pageSize, cursor, retries.Stop));
            var keys = page.Items.Select(RecordBytes.KeyOf);

            // An empty prefix also lists the records of the other Redis databases, which do not count.
            if (keys.FirstOrDefault(key => !prefix.IsEmpty || RedisDatabase.PrefixLength(key) == 0) is { } first)
            {
                throw new CopyException(
                    $"this cluster holds records, such as {Findings.Show(first)}. Nothing was written. "
                    + "--force replaces records that have the same keys as in Redis");
            }

            cursor = page.Cursor;
        }
        while (cursor is not null);
    }

    // Copies up to PagesPerRound pages of the scan. Returns the position after these pages; null if no keys are left.
    private async Task<ScanPosition?> RoundAsync(IAsyncEnumerator<(RedisLink Master, byte[][] Keys, ScanPosition Next)> pages)
    {
        using var halt = CancellationTokenSource.CreateLinkedTokenSource(retries.Stop);
        var budget = retries.NewBudget("stored");
        var puts = new BulkPuts(
            new ClientTransport(client), Workers, budget, (record, error) => OnWriteEnded(record.Key, error, budget), halt);
        ScanPosition? position = null;
        puts.Start();
        try
        {
            for (var page = 0; page < PagesPerRound && !halt.IsCancellationRequested && await pages.MoveNextAsync(); page++)
            {
                var (master, keys, positionAfterPage) = pages.Current;
                position = positionAfterPage;
                var prefix = source.PrefixOf(master.Database);
                await foreach (var group in reader.ReadAsync(master, keys))
                {
                    foreach (var key in group.Where(static key => key is { Refusal: null, IsCollection: false }))
                    {
                        await puts.AddAsync(new OutgoingRecord([.. prefix.Span, .. key.Key], key.Value, key.ExpiresAtMs));
                    }

                    await CopyCollectionsAsync(master, group.Where(static key => key.IsCollection), budget, halt);
                    Interlocked.Add(ref _keysRead, group.Count);
                }
            }
        }
        catch (OperationCanceledException) when (halt.IsCancellationRequested)
        {
            // The reason is thrown below.
        }
        finally
        {
            await puts.CompleteAsync();
            Interlocked.Add(ref _copied, puts.Stored);
        }

        retries.Stop.ThrowIfCancellationRequested();
        return budget.Failure is { } failure ? throw new CopyException(failure.Message, failure.Kind) : position;
    }

    private Task CopyCollectionsAsync(RedisLink master, IEnumerable<SourceKey> keys, RetryBudget budget, CancellationTokenSource halt)
    {
        return SharedLink.ForEachAsync(master, keys, CopyOneAsync, halt.Token);

        async ValueTask CopyOneAsync(SourceKey key, CollectionSource collection, CancellationToken stop)
        {
            byte[] target = [.. source.PrefixOf(master.Database).Span, .. key.Key];
            var cluster = new ClusterCollections(client.SendRedisAsync, budget) { MaxKeyBytes = reader.MaxKeyBytes };
            var error = await cluster.BuildAsync(collection, target, key.ExpiresAtMs, stop);
            if (error is null)
            {
                Interlocked.Increment(ref _copied);
            }

            if (!OnWriteEnded(target, error, budget))
            {
                await halt.CancelAsync();
            }
        }
    }

    /// <summary>
    /// Handles the final result of a key's write. Returns false if the copy must stop. A key that is too large is skipped.
    /// </summary>
    private bool OnWriteEnded(byte[] key, CallError? error, RetryBudget budget)
    {
        if (error is null)
        {
            return true;
        }

        var refusal = $"Flotilla refuses {Findings.Show(key)}: {error.Message} ({error.Code})";
        if (error.Code is not "too_large")
        {
            budget.Fail(new LoadFailure(refusal, FailureKind.Permanent));
            return false;
        }

        if (Interlocked.Increment(ref _tooLargeCount) == 1)
        {
            retries.Say($"{refusal}. Such keys count as missing, unless --max-key and --max-value match the nodes' settings");
        }

        return true;
    }
}
