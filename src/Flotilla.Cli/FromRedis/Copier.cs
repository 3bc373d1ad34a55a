using Flotilla.Cli.Load;
using Flotilla.Client;
using Flotilla.Shards.Redis;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Puts the keys of a Redis into Flotilla, in rounds. A round ends when all its puts are acknowledged, and then its place is saved.
/// Keys that can't be copied are passed over: <see cref="Comparison"/> finds them, also those before an interruption.
/// </summary>
internal sealed class Copier(RedisSource source, KeyReader reader, FlotillaClient client, Attendant attendant)
{
    /// <summary>Batches that are under way at a time.</summary>
    public const int Workers = 8;

    private const int PagesPerRound = 10;
    private long _read;
    private int _tooLarge;

    /// <summary>Keys stored in this run.</summary>
    public long Copied { get; private set; }

    /// <summary>The progress file has a place from which to continue.</summary>
    public bool IsUnfinished { get; private set; }

    /// <summary>Copies all keys, or the rest of them. Deletes the progress file at the end.</summary>
    /// <param name="name">Names the source and the pattern.</param>
    /// <param name="path">The progress file.</param>
    /// <param name="force">Also if Flotilla has records that the copy may replace.</param>
    public async Task RunAsync(string name, string path, bool force)
    {
        var copy = $"{name} into {(await attendant.ReadAsync(() => client.StatusAsync(attendant.Stop))).ClusterId}";
        var progress = new CopyProgress(CopyProgress.PresentFormat, copy, source.Layout, new ScanPlace());
        var earlier = CopyProgress.Read(path);
        if (earlier?.Copy != copy && !force)
        {
            await RefuseRecordsAsync();
        }

        if (earlier?.Copy == copy && earlier.Layout == source.Layout)
        {
            progress = earlier;
            attendant.Say($"continues after {earlier.Place.Keys:N0} keys (remove {path} to begin anew)");
        }
        else if (earlier is not null)
        {
            attendant.Say($"begins anew: {(earlier.Copy == copy ? "Redis has restarted or moved slots" : $"{path} is of another copy")}");
        }

        _read = progress.Place.Keys;
        var total = await source.CountAsync();
        await attendant.ShowAsync("copying", source.Match is [(byte)'*'] ? total : 0, () => Interlocked.Read(ref _read), async () =>
        {
            await using var pages = source.ScanAsync(progress.Place).GetAsyncEnumerator(CancellationToken.None);
            for (var place = progress.Place; place is not null; place = await RoundAsync(pages))
            {
                (progress with { Place = place }).Write(path);
                IsUnfinished = true;
            }
        });
        File.Delete(path);
        IsUnfinished = false;
    }

    private async Task RefuseRecordsAsync()
    {
        if ((await attendant.ReadAsync(() => client.ListAsync(Glob.PrefixOf(source.Match), 1, null, attendant.Stop))).Items is [var first])
        {
            throw new CopyException(
                $"this cluster holds records, {Findings.Show(RecordBytes.KeyOf(first))} for one. Nothing was written. "
                + "--force replaces records that have the same keys as in Redis");
        }
    }

    // Returns the place behind the round; null if no keys are left.
    private async Task<ScanPlace?> RoundAsync(IAsyncEnumerator<(RedisLink Master, byte[][] Keys, ScanPlace Next)> pages)
    {
        using var halt = CancellationTokenSource.CreateLinkedTokenSource(attendant.Stop);
        var patience = attendant.NewPatience("stored");
        var puts = new BulkPuts(client, Workers, patience, (record, error) => Ended(record, error, patience), halt);
        ScanPlace? place = null;
        puts.Start();
        try
        {
            for (var page = 0; page < PagesPerRound && !halt.IsCancellationRequested && await pages.MoveNextAsync(); page++)
            {
                (var master, var keys, place) = pages.Current;
                await foreach (var group in reader.ReadAsync(master, keys))
                {
                    foreach (var key in group.Where(static key => key.Obstacle is null))
                    {
                        await puts.AddAsync(new OutgoingRecord(key.Key, key.Value, key.ExpiresAtMs));
                    }

                    Interlocked.Add(ref _read, group.Count);
                }
            }
        }
        catch (OperationCanceledException) when (halt.IsCancellationRequested)
        {
            // The reason follows below.
        }
        finally
        {
            await puts.CompleteAsync();
            Copied += puts.Stored;
        }

        attendant.Stop.ThrowIfCancellationRequested();
        return patience.Failure is { } failure ? throw new CopyException(failure.Message, failure.ExitCode) : place;
    }

    private bool Ended(OutgoingRecord record, CallError? error, Patience patience)
    {
        if (error is null)
        {
            return true;
        }

        var refusal = $"Flotilla refuses {Findings.Show(record.Key)}: {error.Message} ({error.Code})";
        if (error.Code is not "too_large")
        {
            patience.Fail(new LoadFailure(refusal, ExitCode.Failed));
            return false;
        }

        if (Interlocked.Increment(ref _tooLarge) == 1)
        {
            attendant.Say($"{refusal}. Such keys count as missing, unless --max-key and --max-value are those of the nodes");
        }

        return true;
    }
}
