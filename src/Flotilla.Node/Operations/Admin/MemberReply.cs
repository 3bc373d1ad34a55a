using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The reply to a request about one member of a shard.</summary>
/// <param name="Code">The state of the change.</param>
/// <param name="Detail">An explanation for people.</param>
/// <param name="Directory">The member's data directory; none if the leader does not know it.</param>
internal sealed record MemberReply(ChangeCode Code, string? Detail, Incarnation Directory) : AdminReply(Code, Detail)
{
    /// <summary>The reply if Raft has not accepted a change of the shard's configuration.</summary>
    public static AdminReply NotAccepted(ChangeOutcome outcome, Replica replica) => outcome switch
    {
        ChangeOutcome.ChangeUnderWay => new(
            ChangeCode.Busy,
            $"another change of its members is under way ({replica.Raft.Configuration}), and only one can run at a time: try again when it "
                + "is done"),
        ChangeOutcome.NotReady => LeaderNotReady,
        ChangeOutcome.HeldBack when replica.Registers.Epoch is { Kind: RegisterKind.Async, Missing: { Count: > 0 } missing } => new(
            ChangeCode.UnderWay,
            $"it is in mode async, and {string.Join(", ", missing)} does not answer: "
            + "start it, or give up the writes that only it holds with flotilla mode raft --force"),
        ChangeOutcome.HeldBack => new(ChangeCode.UnderWay, "it first interrupts its mode: the change continues by itself"),
        ChangeOutcome.ShutOut => new(
            ChangeCode.Refused,
            "the shard was recovered without this node's data directory, which may be outdated: start the node with an empty one"),
        _ => NotLeader,
    };
}
