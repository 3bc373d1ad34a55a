using Flotilla.Backup.Rebuild;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Load;
using Flotilla.Client;

namespace Flotilla.Cli.FromRedis;

/// <summary>Retries the calls of a copy while they may still succeed, and reports the progress.</summary>
/// <param name="shell">The command's shell.</param>
/// <param name="giveUpAfter">How long to retry a call.</param>
internal sealed class CopyRetries(Shell shell, TimeSpan giveUpAfter)
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(200);
    private ProgressLine _line = new(shell, 0, 0);

    /// <summary>Ends all work that uses these retries. By default, Ctrl-C cancels it.</summary>
    public CancellationToken Stop { get; init; } = shell.Stop;

    /// <summary>The clock. The command makes it the <see cref="ClusterTime"/>, by which Flotilla's records expire.</summary>
    public TimeProvider Time { get; init; } = shell.Time;

    /// <summary>Prints a line. Thread-safe.</summary>
    public void Say(string message) => _line.Say($"flotilla copy-redis: {message}");

    /// <summary>A retry budget that counts from now. The verb, such as "read" or "stored", appears in its messages.</summary>
    public RetryBudget NewBudget(string verb) => new(giveUpAfter, Time, Say, verb);

    /// <summary>Waits between two attempts.</summary>
    public Task PauseAsync() => Task.Delay(Pause, Time, Stop);

    /// <summary>Shows the progress of some work until it ends.</summary>
    /// <param name="doing">Words for the work.</param>
    /// <param name="total">The number of all keys; 0 if it is unknown.</param>
    /// <param name="done">Returns the number of keys that are done.</param>
    /// <param name="work">The work.</param>
    public async Task ShowAsync(string doing, long total, Func<long> done, Func<Task> work)
    {
        var doneAtStart = done();
        _line = new ProgressLine(shell, total, doneAtStart, $"{doing}: ");
        var working = Task.Run(work, CancellationToken.None);
        await _line.FollowAsync(working, () => (Records: done() - doneAtStart, Done: done()));
        await working; // FollowAsync does not throw what the work has thrown.
    }

    /// <summary>Makes a call that is safe to repeat, until it has no error.</summary>
    /// <exception cref="CopyException">The error is final, or has lasted too long.</exception>
    public async Task<T> RepeatAsync<T>(Func<Task<(T Result, CallOutcome Outcome, CallError? Error)>> call)
    {
        var budget = NewBudget("read");
        while (true)
        {
            var (result, outcome, error) = await call();
            Stop.ThrowIfCancellationRequested();
            if (error is null)
            {
                return result;
            }

            if (!budget.Retries(outcome, error))
            {
                throw new CopyException($"Flotilla refuses: {error.Message} ({error.Code})");
            }

            if (budget.Failure is { } failure)
            {
                throw new CopyException(failure.Message, failure.Kind);
            }

            await PauseAsync();
        }
    }

    /// <summary>Sends a batch to Flotilla, as <see cref="RepeatAsync"/> does, until none of its commands fails.</summary>
    public Task<IReadOnlyList<BatchResult>> BatchAsync(Func<Task<IReadOnlyList<BatchResult>>> send) => RepeatAsync(async () =>
    {
        // If no command has failed, "failed" is the default result. It has no error, which ends the retries.
        var results = await send();
        var failed = results.FirstOrDefault(
            static result => result.Outcome is CallOutcome.Failed or CallOutcome.Unavailable or CallOutcome.Unknown);
        return (results, failed.Outcome, failed.Error);
    });

    /// <summary>Reads a document from Flotilla, as <see cref="RepeatAsync"/> does.</summary>
    public Task<T> ReadAsync<T>(Func<ValueTask<DocumentResult<T>>> read)
        where T : class => RepeatAsync(async () =>
        {
            var (outcome, document, error) = await read();
            return (document!, outcome, error);
        });
}
