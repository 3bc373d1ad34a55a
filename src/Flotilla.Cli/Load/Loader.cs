using System.Globalization;
using Flotilla.Backup;
using Flotilla.Backup.Transport;
using Flotilla.Client;

namespace Flotilla.Cli.Load;

/// <summary>Result of a load.</summary>
/// <param name="Records">Records stored in this run.</param>
/// <param name="Bad">Lines skipped.</param>
/// <param name="Repeated">Puts that were repeated because their outcome was unknown.</param>
/// <param name="ResumedAtLine">The line after which this run began; 0 for the beginning.</param>
/// <param name="Seconds">Duration.</param>
/// <param name="PerSecond">Records per second.</param>
/// <param name="Complete">True if the whole input is stored.</param>
/// <param name="Expired">Records left out because they had expired.</param>
internal sealed record LoadReport(
    long Records, long Bad, long Repeated, long ResumedAtLine, double Seconds, double PerSecond, bool Complete, long Expired);

/// <summary>
/// Puts the records of a file into a cluster, in batches. Unless the client uses idempotency keys, the retry of a put, or its late first
/// attempt, can overwrite a newer value from another client or from a later line of the file. The client's clock must be
/// <paramref name="time"/>, which the loader starts.
/// </summary>
internal sealed class Loader(FlotillaClient client, ClusterTime time, int workers, bool skipBad, TimeSpan giveUpAfter, Action<string> warn)
{
    /// <summary>What to do about a line that stops the load.</summary>
    public const string Remedy = "Fix it and run the same command again, or skip bad records with --skip-bad.";

    private const int WarningsShown = 20;
    private readonly RetryBudget _budget = new(giveUpAfter, time, warn);
    private long _bad;
    private string _unit = "line";

    /// <summary>Lines skipped.</summary>
    public long Bad => Interlocked.Read(ref _bad);

    /// <summary>Records left out because they had expired.</summary>
    public long Expired { get; private set; }

    /// <summary>Puts that were repeated.</summary>
    public long Repeated => _budget.Repeated;

    /// <summary>Why the load stopped, or null.</summary>
    public LoadFailure? Failure => _budget.Failure;

    /// <summary>
    /// Loads until the input ends, <paramref name="stop"/> is cancelled, or a put fails for good. Waits for the outcome of every
    /// put that was sent.
    /// </summary>
    public async Task RunAsync(RecordReader reader, RecordCheck check, AckTracker acks, CancellationToken stop)
    {
        if (!await TryStartClockAsync(stop))
        {
            return;
        }

        using var halt = CancellationTokenSource.CreateLinkedTokenSource(stop);
        var puts = new BulkPuts(new ClientTransport(client), workers, _budget, (record, error) => OnPutEnded(record, error, acks), halt)
        {
            LeftOut = record => acks.Complete(SlotOf(record), stored: false),
        };
        _unit = reader.Unit;
        puts.Start();
        try
        {
            while (await reader.ReadAsync(halt.Token) is { } parsed)
            {
                var record = check.Apply(parsed);
                var slot = acks.Begin(record.Line, reader.Digest);
                if (record.Problem is null)
                {
                    var expiresAtMs = record.Expiry.At(time);
                    await puts.AddAsync(new OutgoingRecord(record.Key, record.Value, expiresAtMs, slot));
                    continue;
                }

                if (!TrySkip(record.Line, record.Problem))
                {
                    break;
                }

                acks.Complete(slot, stored: false);
            }
        }
        catch (OperationCanceledException) when (halt.IsCancellationRequested)
        {
            // Records that were read but not sent come after the checkpoint.
        }
        catch (IOException problem)
        {
            _budget.Fail(new LoadFailure($"the rest can't be read: {problem.Message}", FailureKind.Permanent));
        }

        await puts.CompleteAsync();
        Expired = puts.Expired;
    }

    /// <summary>Asks the cluster for its time. Waits for an unavailable cluster as long as a put would.</summary>
    private async Task<bool> TryStartClockAsync(CancellationToken stop)
    {
        while (_budget.Failure is null && !stop.IsCancellationRequested)
        {
            var (outcome, _, error) = await time.StartAsync(stop);
            if (outcome == CallOutcome.Ok)
            {
                return true;
            }

            if (!stop.IsCancellationRequested && !_budget.Retries(outcome, error!))
            {
                _budget.Fail(new LoadFailure($"can't read the cluster's time: {error!.Message} ({error.Code})", FailureKind.Permanent));
            }
        }

        return false;
    }

    private static AckTracker.Slot SlotOf(in OutgoingRecord record) => (AckTracker.Slot)record.Tag!;

    /// <summary>Records the final result of a put. Returns false if the load must stop.</summary>
    private bool OnPutEnded(in OutgoingRecord record, CallError? error, AckTracker acks)
    {
        if (error is not null && !TrySkip(SlotOf(record).Line, $"the cluster refused it: {error.Message} ({error.Code})"))
        {
            return false;
        }

        acks.Complete(SlotOf(record), stored: error is null);
        return true;
    }

    /// <summary>Reports an invalid line. With <c>--skip-bad</c> the line is skipped. Otherwise fails the load, and returns false.</summary>
    private bool TrySkip(long line, string problem)
    {
        var message = string.Create(CultureInfo.InvariantCulture, $"{_unit} {line}: {problem}");
        if (!skipBad)
        {
            _budget.Fail(new LoadFailure($"{message}. {Remedy}", FailureKind.Permanent));
            return false;
        }

        var bad = Interlocked.Increment(ref _bad);
        if (bad <= WarningsShown)
        {
            warn(bad == WarningsShown ? $"{message} (further ones are only counted)" : message);
        }

        return true;
    }
}
