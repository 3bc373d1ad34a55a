using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// What one call of <see cref="MoveDriver.Step"/> wants done to advance the moves of slots between shards: log entries to propose, and
/// messages to send.
/// </summary>
public sealed class MoveOutput
{
    /// <summary>Steps to propose in the shard's own log, in this order. The driver is not notified whether they are accepted.</summary>
    public List<ShardLogEntry> Steps { get; } = [];

    /// <summary>Messages to the leaders of other shards' groups, in this order. They may get lost.</summary>
    public List<(ShardId Shard, GroupId Group, MoveMessage Message)> Messages { get; } = [];

    /// <summary>The bytes to charge to the rate limit of moves, for transferred records and for deleting those that have left.</summary>
    public long Spent { get; internal set; }

    /// <summary>Clears the output for the next step.</summary>
    public void Clear()
    {
        Steps.Clear();
        Messages.Clear();
        Spent = 0;
    }
}

/// <summary>The progress of a move at the source's leader.</summary>
public enum MoveStage : byte
{
    /// <summary>The target has not answered this attempt yet.</summary>
    Offering,

    /// <summary>Looks for slots that differ from the data that the target has kept from earlier attempts.</summary>
    Comparing,

    /// <summary>Sends whole slots.</summary>
    Copying,

    /// <summary>Sends changes since the last round.</summary>
    CatchingUp,

    /// <summary>Waits for the target's promise to accept the slots.</summary>
    Preparing,

    /// <summary>Waits until its own log entry that freezes the slots is applied.</summary>
    Freezing,

    /// <summary>The slots are frozen. Sends the last changes and the sessions.</summary>
    Finishing,

    /// <summary>Waits for the target's decision.</summary>
    Deciding,

    /// <summary>The move is decided. Tells the target that it is over.</summary>
    Ending,
}

/// <summary>A move as the source's leader sees it, for status pages and metrics.</summary>
/// <param name="Id">The move.</param>
/// <param name="Target">The shard that receives the slots.</param>
/// <param name="Slots">The number of slots; 0 once the move is decided.</param>
/// <param name="Stage">The progress.</param>
/// <param name="Attempt">The attempt.</param>
/// <param name="Visited">Records examined in the first pass of this attempt.</param>
/// <param name="ToVisit">Records to examine in that pass.</param>
/// <param name="BytesSent">Bytes of chunks, without repetitions.</param>
/// <param name="Rounds">Rounds of catching up.</param>
/// <param name="Unacknowledged">Chunks under way.</param>
/// <param name="FrozenMs">How long the slots have been frozen, as far as this leader knows; 0 if they are not.</param>
/// <param name="TargetSays">The last state that the target reported.</param>
/// <param name="RecordsSent">The records of the move that the scan has passed.</param>
/// <param name="BytesPassed">The keys and values of those records.</param>
public readonly record struct MoveStatus(
    MoveId Id, ShardId Target, int Slots, MoveStage Stage, MoveAttempt Attempt,
    long Visited, long ToVisit, long BytesSent, int Rounds, int Unacknowledged,
    double FrozenMs, TargetState TargetSays, long RecordsSent, long BytesPassed = 0);
