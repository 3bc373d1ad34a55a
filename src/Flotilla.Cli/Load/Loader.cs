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
/// Puts the records of a file into a cluster, in batches. A put whose outcome is unknown is sent again, and its first attempt may still
/// take effect seconds later. The late attempt could then overwrite a newer value, from another client or from a later line of the file. A
/// client with idempotency keys prevents this, because a call then takes effect only once, however many attempts it makes.
/// </summary>
internal sealed class Loader(FlotillaClient client, int workers, bool skipBad, TimeSpan giveUpAfter, Action<string> warn)
{
    /// <summary>What to do about a line that stops the load.</summary>
    public const string Remedy = "Fix it and run the same command again, or skip bad records with --skip-bad.";

    private const int WarningsShown = 20;
    private readonly RetryBudget _budget = new(giveUpAfter, client.Options.TimeProvider, warn);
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
    public async Task RunAsync(RecordReader reader, AckTracker acks, CancellationToken stop)
    {
        using var halt = CancellationTokenSource.CreateLinkedTokenSource(stop);
        var puts = new BulkPuts(new ClientTransport(client), workers, _budget, (record, error) => OnPutEnded(record, error, acks), halt)
        {
            LeftOut = record => acks.Complete(SlotOf(record), stored: false),
        };
        _unit = reader.Unit;
        puts.Start();
        try
        {
            while (await reader.ReadAsync(halt.Token) is { } record)
            {
                var slot = acks.Begin(record.Line, reader.Digest);
                if (record.Problem is null)
                {
                    var expiresAtMs = record.Expiry.At(client.Options.TimeProvider);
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
