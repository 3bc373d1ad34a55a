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
/// </remarks>
internal sealed class SharedFills
{
    private readonly Lock _gate = new();
    private readonly Dictionary<(string Key, HybridCacheEntryFlags Flags, Type Type), Fill> _running = [];

    /// <summary>Returns the result of a running fill, or else of <paramref name="work"/>.</summary>
    public async Task<T> JoinAsync<T>(string key, HybridCacheEntryFlags flags, Func<Fill, Task<T>> work, CancellationToken cancel)
    {
        var id = (key, flags, typeof(T));
        while (true)
        {
            var (fill, isFirst) = Enter(id, cancel);

            // If the factory has already returned, its value may be older than a removal that this caller knows of. The caller then waits
            // for this fill to end, ignores its result, and goes round the loop again.
            var joinedTooLate = fill.HasValue;
            if (isFirst)
            {
                // A caller that can be cancelled starts the fill on another thread, so that it can leave even if the factory blocks.
                _ = cancel.CanBeCanceled ? Task.Run(() => RunAsync(id, fill, work), CancellationToken.None) : RunAsync(id, fill, work);
            }

            await ((Task)fill.Result.Task).WaitAsync(cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (!fill.Result.Task.IsCompleted)
            {
                await LeaveAsync(id, fill).ConfigureAwait(false);
                throw new OperationCanceledException(cancel);
            }

            if (!joinedTooLate)
            {
                return (T)(await fill.Result.Task.ConfigureAwait(false))!;
            }
        }
    }

    private (Fill Fill, bool IsFirst) Enter((string, HybridCacheEntryFlags, Type) id, CancellationToken cancel)
    {
        lock (_gate)
        {
            if (!_running.TryGetValue(id, out var fill))
            {
                fill = new Fill(cancel.CanBeCanceled);
                _running.Add(id, fill);
                return (fill, true);
            }

            fill.Callers++;
            return (fill, false);
        }
    }

    private async Task LeaveAsync((string, HybridCacheEntryFlags, Type) id, Fill fill)
    {
        lock (_gate)
        {
            if (--fill.Callers > 0)
            {
                return;
            }

            RemoveIfCurrent(id, fill);
        }

        await fill.CancelAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task RunAsync<T>((string, HybridCacheEntryFlags, Type) id, Fill fill, Func<Fill, Task<T>> work)
    {
        try
        {
            var value = await work(fill).ConfigureAwait(false);
            RemoveIfCurrent(id, fill);
            fill.Result.SetResult(value);
        }
        catch (Exception failure)
        {
            RemoveIfCurrent(id, fill);
            fill.Result.SetException(failure);
            _ = fill.Result.Task.Observed(); // All callers may have left.
        }
    }

    private void RemoveIfCurrent((string, HybridCacheEntryFlags, Type) id, Fill fill)
    {
        lock (_gate)
        {
            if (_running.GetValueOrDefault(id) == fill)
            {
                _running.Remove(id);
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

        /// <summary>Cancelled when all callers have left.</summary>
        public CancellationToken Abandoned => _abandoned?.Token ?? default;

        /// <summary>The factory has returned, and the fill only stores its value.</summary>
        public bool HasValue
        {
            get => _hasValue;
            set => _hasValue = value;
        }

        internal int Callers { get; set; } = 1;

        internal TaskCompletionSource<object?> Result { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        internal Task CancelAsync() => _abandoned?.CancelAsync() ?? Task.CompletedTask;
    }
}
