using Flotilla.Backup.Rebuild;
using Flotilla.Client;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Copies the keys of a Redis into Flotilla, in rounds. A round ends when all its puts are acknowledged, and then the position is saved.
/// Keys that can't be copied are skipped: <see cref="Comparison"/> reports them, including those skipped before an interruption.
/// </summary>
internal sealed class Copier(RedisSource source, KeyReader reader, FlotillaClient client, CopyRetries retries)
{
    private const int PagesPerRound = 10;
    private readonly KeyWriter _writer = new(source, reader, client, retries);
    private long _keysRead;
    private int _tooLargeCount;

    /// <summary>Keys stored in this run.</summary>
    public long Copied => _writer.Stored;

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
        if (earlier?.Copy != copyId && !force
            && await ExistingRecords.FindAsync(source, source.Databases.Where(source.Has), client, retries) is { } existing)
        {
            throw new CopyException(
                $"this cluster holds records, such as {Findings.Show(existing)}. Nothing was written. "
                + "--force replaces records that have the same keys as in Redis");
        }

        if (isFinal && earlier is not null)
        {
            retries.Say("starting over: with --delete-extra all keys are copied");
        }
        else if (earlier?.Copy == copyId && earlier.Layout == source.Layout)
        {
            progress = earlier;
            retries.Say($"continues after {Findings.ShowCount(earlier.Position.Keys)} (remove {path} to start over)");
        }
        else if (earlier is not null)
        {
            var reason = earlier.Copy == copyId ? "Redis has restarted or moved slots" : $"{path} is for another copy";
            retries.Say($"starting over: {reason}");
        }

        _keysRead = progress.Position.Keys;
        var allKeys = await source.CountAsync();
        var total = source.MatchesAll ? allKeys : 0; // How many keys match any other pattern is unknown.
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

    // Copies up to PagesPerRound pages of the scan. Returns the position after these pages; null if no keys are left.
    private async Task<ScanPosition?> RoundAsync(IAsyncEnumerator<(RedisLink Master, byte[][] Keys, ScanPosition Next)> pages)
    {
        ScanPosition? position = null;
        await _writer.WriteAsync(ReadAsync(), SkipsIfTooLarge);
        return position;

        async IAsyncEnumerable<KeyGroup> ReadAsync()
        {
            for (var page = 0; page < PagesPerRound && await pages.MoveNextAsync(); page++)
            {
                var (master, keys, positionAfterPage) = pages.Current;
                position = positionAfterPage;
                await foreach (var group in reader.ReadAsync(master, keys))
                {
                    yield return new KeyGroup(master, group);
                    Interlocked.Add(ref _keysRead, group.Count);
                }
            }
        }
    }

    private bool SkipsIfTooLarge(byte[] key, CallError error)
    {
        if (error.Code is not "too_large")
        {
            return false;
        }

        if (Interlocked.Increment(ref _tooLargeCount) == 1)
        {
            var refusal = KeyWriter.Describe(key, error);
            retries.Say($"{refusal}. Such keys count as missing, unless --max-key and --max-value match the nodes' settings");
        }

        return true;
    }
}
