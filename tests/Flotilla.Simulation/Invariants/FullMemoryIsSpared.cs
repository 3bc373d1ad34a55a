using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using Flotilla.Simulation.Nodes;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// A leader that knows of a voter without free memory adds no new record to its log. The voter would have to store it, and die.
/// </summary>
public sealed class FullMemoryIsSpared : Invariant
{
    private readonly List<Command> _commands = [];

    /// <inheritdoc/>
    public override void Persisting(HostedReplica hosted, Effect.Persist persist)
    {
        var raft = hosted.Replica.Raft;
        var full = hosted.Node.Memory.Full;
        if (full.Count == 0 || raft.Role != Role.Leader || !full.Any(raft.Configuration.Voters.Contains))
        {
            return;
        }

        foreach (var entry in persist.Entries)
        {
            if (entry.Kind != EntryKind.Command
                || entry.Term != raft.Term
                || EpochStepCodec.IsStep(entry.Payload.Span)
                || ShardLogCodec.IsStep(entry.Payload.Span))
            {
                continue;
            }

            _commands.Clear();
            _ = CommandCodec.Decode(entry.Payload, _commands);
            if (_commands.Exists(IsNewRecord))
            {
                throw Broken($"{hosted.Name} takes new records in with {entry}, and the memory of {string.Join(", ", full)} is full");
            }
        }
    }

    // Retries, and writes whose idempotency key may be known, must still be answered.
    private static bool IsNewRecord(Command command) =>
        command.Kind is CommandKind.Put or CommandKind.PutIfAbsent or CommandKind.CompareAndSwap
        && command.WriteIdentity is null or WriteIdentity.InSession { IsRetry: false };
}
