namespace Flotilla.Testing;

/// <summary>Lets a test on real threads wait for a condition without polling. Whoever changes the state notifies. Thread-safe.</summary>
public sealed class Notifier
{
    // It only ends waits that never succeed.
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(90);

    private TaskCompletionSource? _next;

    /// <summary>Has all waiters check their conditions again. Call it after the change.</summary>
    public void Notify() => Interlocked.Exchange(ref _next, null)?.SetResult();

    /// <summary>Checks a condition now and after each <see cref="Notify"/>, until it is true.</summary>
    /// <exception cref="TimeoutException">It is still false after <paramref name="timeout"/>, or 90 s.</exception>
    public Task UntilAsync(Func<bool> condition, string what, TimeSpan? timeout = null) => UntilAsync(condition, () => what, timeout);

    /// <inheritdoc cref="UntilAsync(Func{bool}, string, TimeSpan?)"/>
    public async Task UntilAsync(Func<bool> condition, Func<string> what, TimeSpan? timeout = null)
    {
        using var limit = new CancellationTokenSource(timeout ?? Timeout);

        // The next notification is taken before the check, so that none is missed in between.
        for (var notified = Next(); !condition(); notified = Next())
        {
            await notified.WaitAsync(limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (limit.IsCancellationRequested)
            {
                throw new TimeoutException($"not within {(timeout ?? Timeout).TotalSeconds} s: {what()}");
            }
        }
    }

    private Task Next()
    {
        var made = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        return (Interlocked.CompareExchange(ref _next, made, null) ?? made).Task;
    }
}
