using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Transactions;

/// <summary>
/// The outcome of one attempt to commit a transaction. The shard that decides the attempt, its <em>anchor</em>, stores it.
/// </summary>
/// <param name="Attempt">The attempt.</param>
/// <param name="Index">The entry that decided the attempt.</param>
/// <param name="Committed">The parts that must still be applied. All other parts of the attempt are discarded.</param>
public sealed record Decision(TransactionAttempt Attempt, LogIndex Index, IReadOnlyList<PartName> Committed);

/// <summary>
/// A shard's state in the two-phase commit of transactions. As a participant, the shard holds <em>parts</em>: prepared writes whose keys
/// are locked until the outcome is known. As the deciding shard of a transaction, it holds the <em>decision</em> until all participants
/// have applied it. docs/internals/transactions.md lists the invariants.
/// <para>The table belongs to the state machine, so only that thread may use it. Nothing here ever moves to another shard.</para>
/// </summary>
public sealed class TransactionTable
{
    /// <summary>Once a shard holds this many decisions, it decides no more attempts with parts. Part of the format.</summary>
    private const int MaxDecisions = 100_000;

    private readonly Dictionary<UInt128, Part> _parts = [];
    private readonly Dictionary<UInt128, Decision> _decisions = [];
    private readonly Dictionary<ReadOnlyMemory<byte>, Part> _locks = new(SameBytes.Instance);
    private long _partBytes;

    /// <summary>The parts, in any order.</summary>
    public IReadOnlyCollection<Part> Parts => _parts.Values;

    /// <summary>The decisions, in any order.</summary>
    public IReadOnlyCollection<Decision> Decisions => _decisions.Values;

    /// <summary>Whether the shard holds any parts, and therefore has locked keys.</summary>
    public bool HasParts => _parts.Count > 0;

    /// <summary>Whether the table has neither parts nor decisions.</summary>
    public bool IsEmpty => _parts.Count + _decisions.Count == 0;

    /// <summary>The lowest attempt number that is still accepted. It is above all attempts whose decisions were forgotten.</summary>
    internal ulong Floor { get; private set; }

    /// <summary>Counts the parts that have ended, so that waiters know when to check again. Not part of the state.</summary>
    public long Ended { get; private set; }

    /// <summary>Counts the commits of attempts with parts. Not part of the state.</summary>
    public long Commits { get; internal set; }

    /// <summary>The part that was prepared first; null for none.</summary>
    public Part? Oldest => HasParts ? Parts.MinBy(static part => part.Index.Value) : null;

    /// <summary>What is locked for a key: itself, or its whole Redis database, whose commands need not name their keys.</summary>
    internal static ReadOnlyMemory<byte> LockOf(ReadOnlyMemory<byte> key) =>
        RedisDatabase.PrefixLength(key.Span) is > 0 and var length ? key[..length] : key;

    /// <summary>The part that has locked a key; null if the key is not locked.</summary>
    internal Part? HolderOf(ReadOnlyMemory<byte> key) => HasParts && _locks.TryGetValue(LockOf(key), out var part) ? part : null;

    internal Part? PartOf(UInt128 attempt) => _parts.GetValueOrDefault(attempt);

    internal IEnumerable<Part> PartsIn(SlotSet slots) =>
        Parts.Where(part => Array.Exists(part.Keys, key => slots.Contains(Slot.Of(key.Span))));

    /// <summary>
    /// Whether the table allows a step to run: its attempt is neither a duplicate nor too old, and there is capacity. The locks on the
    /// step's keys are not checked here.
    /// </summary>
    internal bool Admits(TransactionStep step, EntryLimits limits) => step.Kind switch
    {
        StepKind.Recall or StepKind.Reserve => false,
        StepKind.Decide => step.Parts.Count == 0 || MayDecide(step.Attempt),
        _ => HasCapacity(limits) && !_parts.ContainsKey(step.Attempt.Id),
    };

    // An attempt below the floor may have had a decision that is forgotten by now, so it must not be decided again.
    private bool MayDecide(TransactionAttempt attempt) =>
        attempt.Number >= Floor && !_decisions.ContainsKey(attempt.Id) && _decisions.Count < MaxDecisions;

    /// <summary>Whether another part may be made, of any size.</summary>
    internal bool HasCapacity(EntryLimits limits) => _partBytes < limits.AllPartsBytes;

    internal void Add(Part part)
    {
        _parts[part.Attempt.Id] = part;
        _partBytes += part.Bytes;
        Array.ForEach(part.Keys, key => _locks[LockOf(key)] = part);
    }

    internal void Remove(Part part)
    {
        _parts.Remove(part.Attempt.Id);
        _partBytes -= part.Bytes;
        Ended++;
        Array.ForEach(part.Keys, key => _locks.Remove(LockOf(key)));
    }

    internal void Add(Decision decision) => _decisions[decision.Attempt.Id] = decision;

    /// <summary>
    /// Aborts the attempts that have no decision yet, and returns the outcomes of all the attempts for the requesting shard.
    /// </summary>
    internal Settlement.Finish Abort(Settlement.Abort step, LogIndex index)
    {
        var outcomes = new List<(UInt128, LogIndex)>();
        foreach (var attempt in step.Attempts)
        {
            // A decision without committed parts is an abort. An existing decision stays.
            _decisions.TryAdd(attempt.Id, new Decision(attempt, index, Committed: []));

            // The outcome is the log index of the requester's committed part. If it has none, the default index 0 says "aborted".
            var requestersPart = _decisions[attempt.Id].Committed.FirstOrDefault(part => part.Party.Group == step.Requester);
            outcomes.Add((attempt.Id, requestersPart.Index));
        }

        return new Settlement.Finish(step.Requester, outcomes);
    }

    /// <summary>Removes a shard that has finished from the decisions, and deletes each decision that no other shard needs.</summary>
    internal void Forget(Settlement.Forget step)
    {
        foreach (var id in step.Attempts)
        {
            if (!_decisions.Remove(id, out var decision))
            {
                continue;
            }

            Floor = Math.Max(Floor, decision.Attempt.Number + 1);
            var unfinished = decision.Committed.Where(part => part.Party.Group != step.Finished).ToArray();
            if (unfinished.Length > 0)
            {
                Add(decision with { Committed = unfinished });
            }
        }
    }

    internal TransactionImage Snapshot() => new(Floor, [.. Parts], [.. Decisions]);

    internal void Restore(TransactionImage image)
    {
        Floor = image.Floor;
        Array.ForEach(image.Parts, Add);
        Array.ForEach(image.Decisions, Add);
    }
}
