using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// Splits a request with keys of several slots for a two-phase commit, and builds the client's result from the results of the shards
/// (docs/internals/transactions.md). The commands for one shard are called its <em>share</em>.
/// <para>Share 0 belongs to the <em>anchor</em>: the shard that runs its share last and stores the commit decision. All other shares are
/// prepared before that. Each attempt of a transaction needs a new division, because slots may have moved to other shards.</para>
/// </summary>
public abstract class Division
{
    /// <summary>Whether a command is a valid atomic batch or Redis transaction with keys of several slots.</summary>
    public static bool IsNeededFor(in Command request)
    {
        if (request.Kind != CommandKind.Atomic && RedisBatch.FormOf(in request) is not (BatchForm.Transaction or BatchForm.Pipeline))
        {
            return false;
        }

        if (!ParsedCommand.TryParse(in request, out var parsed))
        {
            return false; // A malformed request is left for the replica to reject.
        }

        if (parsed.Redis is { Head.Prefix.IsEmpty: false })
        {
            return false; // All keys of a Redis database with a prefix are in one slot.
        }

        return HaveSeveralSlots(parsed.Keys()) && (parsed.Redis is null || RedisDivision.Allows(parsed.Redis));
    }

    /// <summary>Divides a request into shares.</summary>
    /// <param name="request">A request for which <see cref="IsNeededFor"/> is true.</param>
    /// <param name="shareOf">Returns the share number for a key. It numbers the shards from 0, in the order in which it first sees
    /// them.</param>
    public static Division Of(in Command request, Func<ReadOnlyMemory<byte>, int> shareOf)
    {
        if (request.Kind == CommandKind.Atomic)
        {
            return new AtomicDivision(AtomicBatch.CommandsOf(in request), shareOf);
        }

        var batch = RedisBatch.Decode(in request);
        return CopyDivision.Fits(batch) ? new CopyDivision(batch, shareOf) : new RedisDivision(in request, batch, shareOf);
    }

    /// <summary>The commands for one shard. Request the anchor's share only after the other shares are prepared.</summary>
    public abstract Command Share(int number);

    /// <summary>
    /// Commands that name the anchor's keys, for the step that reserves these keys (<see cref="StepKind.Reserve"/>). Available before any
    /// share is prepared.
    /// </summary>
    public virtual Command ToReserve() => Share(0);

    /// <summary>
    /// Records the result of a prepared share. Returns the client's result if it is already known and nothing is to be written.
    /// </summary>
    public abstract CommandResult? Prepared(int number, in CommandResult result);

    /// <inheritdoc cref="TransactionStep.Results"/>
    public virtual IReadOnlyList<CommandResult?> Results => [];

    /// <summary>Whether the anchor's share has pub/sub messages.</summary>
    public virtual bool Publishes => false;

    /// <summary>Builds the client's result from the anchor's result.</summary>
    public virtual CommandResult Join(in CommandResult decided) => decided;

    private protected static bool HaveSeveralSlots(IEnumerable<ReadOnlyMemory<byte>> keys)
    {
        Slot? first = null;
        foreach (var key in keys)
        {
            var slot = Slot.Of(key.Span);
            first ??= slot;
            if (slot != first)
            {
                return true;
            }
        }

        return false;
    }
}
