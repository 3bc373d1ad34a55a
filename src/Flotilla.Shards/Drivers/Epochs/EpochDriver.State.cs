using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Drivers.Epochs;

/// <content>What a leader remembers while it opens or ends a register epoch (a period in the leaderless mode quorum or async).</content>
internal sealed partial class EpochDriver
{
    private static readonly Instant Past = new(long.MinValue / 2);

    // Voters that now run with another data directory, and so have lost their writes. First and Last say when that was heard.
    private readonly Dictionary<NodeId, (Incarnation Incarnation, Instant First, Instant Last)> _strangers = [];
    private Leading? _leading; // null while this replica does not lead
    private RegisterEpoch _renewed; // the epoch to restart
    private bool _isLogWished; // somebody needs the log, which an epoch forbids

    // Cooldowns: when this driver may repeat what it has just done or undone. Other leaders do not know these times.
    private Instant _logUntil = Past;
    private Instant _openAgainAt;
    private Instant _sealAgainAt = Past;

    /// <summary>What this replica has begun as the leader of one term.</summary>
    private sealed class Leading(Term term)
    {
        public Term Term => term;

        public Work Work { get; set; } = Work.None;

        /// <summary>The mode that an operator wants.</summary>
        public (ShardMode Mode, bool Force, Instant Until)? Switch { get; set; }

        /// <summary>The last round of heartbeats; null if none is needed. Rounds go on from before a Seal until the epoch ends.</summary>
        public Round? Round { get; set; }

        public IReadOnlyList<NodeId> Silent => Round?.Silent ?? [];

        /// <summary>The epoch that the followers were notified of.</summary>
        public (RegisterEpoch Epoch, bool IsSealed) Reported { get; set; }

        /// <summary>Makes the driver wait until a step is applied. False if the step was not proposed.</summary>
        public bool Await(LogIndex? proposed, bool isOpen = false)
        {
            Work = proposed is { } step ? new Work.Awaiting(step, isOpen) : Work;
            return proposed is not null;
        }

        public void NoteApplied(LogIndex applied) => Work = Work is Work.Awaiting awaiting && awaiting.Step <= applied ? Work.None : Work;
    }

    /// <summary>A round of heartbeats, which shows who responds, and the voters that did not respond in the previous round.</summary>
    private readonly record struct Round(ulong Number, Instant At, IReadOnlyList<NodeId> Silent);

    /// <summary>The one thing that a leader has under way. While it is idle, the applied state alone decides the next step.</summary>
    private abstract record Work
    {
        private Work()
        {
        }

        public static Work None { get; } = new Idle();

        public sealed record Idle : Work;

        /// <summary>A step must be applied before the next decision.</summary>
        public sealed record Awaiting(LogIndex Step, bool IsOpen) : Work;

        /// <summary>Reads each voter's overlay (its writes of the sealed epoch), to merge them into the log piece by piece.</summary>
        public sealed record Reading(RegisterEpoch Epoch, Instant ProgressAt) : Work
        {
            /// <summary>When a piece of the merge was last proposed.</summary>
            public Instant ProgressAt { get; set; } = ProgressAt;

            /// <summary>The voters to read; null before the first request.</summary>
            public List<Voter>? Readers { get; set; }

            /// <summary>Voters that responded in earlier readings, but whose overlays could not be read to the end.</summary>
            public List<NodeId> Stalled { get; init; } = [];

            /// <summary>In async: the voters that are not read.</summary>
            public List<NodeId> Lost { get; set; } = [];

            /// <summary>A piece of the merge that is not in the log yet.</summary>
            public RegisterEffect.Merged? Part { get; set; }
        }

        /// <summary>The last piece of the merge is in the log, and names the unread voters. Applying it ends the epoch.</summary>
        public sealed record Merged(IReadOnlyList<NodeId> Lost) : Work;
    }
}
