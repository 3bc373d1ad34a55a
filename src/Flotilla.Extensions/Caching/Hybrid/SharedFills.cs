using Microsoft.Extensions.Caching.Hybrid;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// Lets concurrent callers of <c>GetOrCreateAsync</c> share one fill: a read of the shared cache, and the factory. Thread-safe.
/// </summary>
/// <remarks>
/// These are the rules of Microsoft's <c>HybridCache</c>:
/// <list type="number">
/// <item>Callers with the same key and flags get the result or the exception of one fill.</item>
/// <item>A caller whose token is cancelled leaves at once. The fill is cancelled only when all its callers have left.</item>
/// <item>The next caller then begins a new fill, even if the old factory still runs.</item>
/// </list>
/// Unlike Microsoft's, a fill does not store a value whose entry was changed or removed while the factory ran, and later callers do not
/// get that value.
/// </remarks>
internal sealed class SharedFills
{
    private readonly Lock _gate = new();
    private readonly Dictionary<string, List<Fill>> _running = new(StringComparer.Ordinal);

    /// <summary>
    /// Notes that an entry is changed or removed, so that the factories that are running for it may have read old data. The task ends when
    /// the fills that are already storing their value have done so. A change that waits for it can't be overtaken by them.
    /// </summary>
    public Task OutdateAsync(string key)
    {
        lock (_gate)
        {
            if (!_running.TryGetValue(key, out var fills))
            {
                return Task.CompletedTask;
            }

            fills.ForEach(static fill => fill.IsOutdated = true);
            return Task.WhenAll(fills.Where(static fill => fill.HasValue).Select(static Task (fill) => fill.Result.Task)).Observed();
        }
    }

    /// <summary>Notes that the factory of a fill has returned. Returns whether its value is still fit to be stored.</summary>
    public bool NoteValue(Fill fill)
    {
        lock (_gate)
        {
            fill.HasValue = true;
            return !fill.IsOutdated;
        }
    }

    /// <summary>Returns the result of a running fill, or else of <paramref name="work"/>.</summary>
    public async Task<T> JoinAsync<T>(string key, HybridCacheEntryFlags flags, Func<Fill, Task<T>> work, CancellationToken cancel)
    {
        while (true)
        {
            var (fill, isFirst) = Enter(key, (flags, typeof(T)), cancel);

            // If the factory has already returned or is outdated, its value may be older than a removal that this caller knows of. The
            // caller then waits for this fill to end, ignores its result, and goes round the loop again.
            var joinedTooLate = !isFirst && (fill.HasValue || fill.IsOutdated);
            if (isFirst)
            {
                // A caller that can be cancelled starts the fill on another thread, so that it can leave even if the factory blocks.
                _ = cancel.CanBeCanceled ? Task.Run(() => RunAsync(key, fill, work), CancellationToken.None) : RunAsync(key, fill, work);
            }

            await ((Task)fill.Result.Task).WaitAsync(cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (!fill.Result.Task.IsCompleted)
            {
                await LeaveAsync(key, fill).ConfigureAwait(false);
                throw new OperationCanceledException(cancel);
            }

            if (!joinedTooLate)
            {
                return (T)(await fill.Result.Task.ConfigureAwait(false))!;
            }
        }
    }

    private (Fill Fill, bool IsFirst) Enter(string key, (HybridCacheEntryFlags, Type) kind, CancellationToken cancel)
    {
        lock (_gate)
        {
            var fills = _running.GetValueOrDefault(key) ?? [];
            if (fills.Find(other => other.Kind == kind) is { } running)
            {
                running.Callers++;
                return (running, false);
            }

            var fill = new Fill(cancel.CanBeCanceled) { Kind = kind };
            fills.Add(fill);
            _running[key] = fills;
            return (fill, true);
        }
    }

    private async Task LeaveAsync(string key, Fill fill)
    {
        lock (_gate)
        {
            if (--fill.Callers > 0)
            {
                return;
            }

            Remove(key, fill);
        }

        await fill.CancelAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task RunAsync<T>(string key, Fill fill, Func<Fill, Task<T>> work)
    {
        try
        {
            var value = await work(fill).ConfigureAwait(false);
            Remove(key, fill);
            fill.Result.SetResult(value);
        }
        catch (Exception failure)
        {
            Remove(key, fill);
            fill.Result.SetException(failure);
            _ = fill.Result.Task.Observed(); // All callers may have left.
        }
    }

    private void Remove(string key, Fill fill)
    {
        lock (_gate)
        {
            if (_running.TryGetValue(key, out var fills) && fills.Remove(fill) && fills.Count == 0)
            {
                _running.Remove(key);
            }
        }
    }

    /// <summary>One fill.</summary>
    /// <param name="canBeCancelled">False if its first caller never leaves.</param>
#pragma warning disable CA1001 // A source without a timer holds nothing that needs disposal.
    public sealed class Fill(bool canBeCancelled)
#pragma warning restore CA1001
    {
        private readonly CancellationTokenSource? _abandoned = canBeCancelled ? new() : null;
        private volatile bool _hasValue;
        private volatile bool _isOutdated;

        /// <summary>Cancelled when all callers have left.</summary>
        public CancellationToken Abandoned => _abandoned?.Token ?? default;

        /// <summary>The factory has returned, and the fill only stores its value.</summary>
        public bool HasValue
        {
            get => _hasValue;
            set => _hasValue = value;
        }

        /// <summary>The entry was changed or removed since the factory began.</summary>
        public bool IsOutdated
        {
            get => _isOutdated;
            set => _isOutdated = value;
        }

        /// <summary>Callers share a fill only if they agree in these.</summary>
        internal (HybridCacheEntryFlags Flags, Type Result) Kind { get; init; }

        internal int Callers { get; set; } = 1;

        internal TaskCompletionSource<object?> Result { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        internal Task CancelAsync() => _abandoned?.CancelAsync() ?? Task.CompletedTask;
    }
}
