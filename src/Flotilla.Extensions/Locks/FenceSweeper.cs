using System.Text.RegularExpressions;
using Flotilla.Client;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Locks;

/// <summary>
/// Deletes the fences that crashed holders have left behind. A fence can't expire with its lease, because its version is the fencing
/// token, and renewing a time to live would change that version. Thread-safe.
/// </summary>
/// <remarks>
/// A fence is deleted only in an atomic batch that finds its lease absent. Its holder has lost the lock by then, so the deletion only makes
/// that holder's fenced writes fail, as the next acquisition would. Tokens keep rising, because a new record gets a higher version.
/// </remarks>
internal sealed partial class FenceSweeper(LockStore store) : IDisposable
{
    private static readonly TimeSpan LongestPause = TimeSpan.FromMinutes(10);

    private readonly CancellationTokenSource _closed = new();
    private bool _isStarted;

    [GeneratedRegex(@"/fence-of-(?<lease>lock|writer|seat-[0-9]+)\z", RegexOptions.ExplicitCapture | RegexOptions.NonBacktracking)]
    private static partial Regex FenceKey { get; }

    /// <summary>Starts to sweep in the background, unless that has been done.</summary>
    public void Start()
    {
        if (!Interlocked.Exchange(ref _isStarted, true))
        {
            Detached.Start(RunAsync);
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _closed.Cancel();

    // A new process often replaces one that has just crashed, and whose leases still have to expire. So the first sweeps follow closely.
    private async Task RunAsync()
    {
        for (var pause = store.Lease; !_closed.IsCancellationRequested; pause *= 2)
        {
            try
            {
                await SweepAsync(_closed.Token);
            }
            catch (ObjectDisposedException)
            {
                return;
            }
            catch (Exception failure)
            {
                LogNotSwept(store.Logger, failure.Reason());
            }

            pause = pause < LongestPause ? pause : LongestPause;
            await Task.Delay(pause, store.Time, _closed.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task SweepAsync(CancellationToken cancel)
    {
        var records = await store.Database.ScanAsync(store.Prefix + "{", cancel).ToListAsync(cancel);
        var keys = records.Select(static record => record.Key.ToString()).ToHashSet(StringComparer.Ordinal);
        foreach (var record in records)
        {
            if (LeaseOfFence(record.Key.ToString()) is { } lease && !keys.Contains(lease))
            {
                var deletion = new AtomicBatch().CheckAbsent(lease).Check(record.Key, record.Version).Delete(record.Key);
                await store.Database.CommitAsync(deletion, cancel);
            }
        }
    }

    private static string? LeaseOfFence(string key) =>
        FenceKey.Match(key) is { Success: true } fence ? LockStore.FolderOfKey(key) + fence.Groups["lease"].Value : null;

    [LoggerMessage(36, LogLevel.Debug, "The fence records of crashed lock holders were not deleted. The next sweep tries again: {Reason}")]
    private static partial void LogNotSwept(ILogger logger, string reason);
}
