using System.Runtime.InteropServices;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// The requests that a pipeline sends together, and the commands in each request. A command that the plan does not mention waits for a
/// later round. A <see cref="RoundPlanner"/> reuses its plan for all rounds, to avoid allocations.
/// </summary>
internal sealed class RoundPlan
{
    private const int RetainedRequests = 32;

    /// <summary>How the commands are sent.</summary>
    public RoundKind Kind { get; set; }

    /// <summary>The requests to send, apart from those in <see cref="Spanning"/>.</summary>
    public List<Command> Requests { get; } = [];

    /// <summary>The content of each request, in the order of <see cref="Requests"/>.</summary>
    public List<SubBatch> SubBatches { get; } = [];

    /// <summary>The request of each command that is sent, in the order of the commands.</summary>
    public List<Assignment> Assignments { get; } = [];

    /// <summary>The largest of the requests that have scripts, which determines the round's timeout; null if none has scripts.</summary>
    public Command? LargestWithScripts { get; set; }

    /// <summary>The commands with keys in several slots, which run alongside the requests; null if there are none.</summary>
    public SpanningPlan? Spanning { get; set; }

    /// <summary>True if the first command has keys in several slots, and was left out because the budget has no memory for it.</summary>
    public bool FirstLacksMemory { get; set; }

    /// <summary>A reference to the content of the request with the given index.</summary>
    public ref SubBatch SubBatchOf(int request) => ref CollectionsMarshal.AsSpan(SubBatches)[request];

    /// <summary>Empties the plan, so that it keeps no commands or replies in memory.</summary>
    public void Clear()
    {
        Kind = RoundKind.BySlot;
        Requests.Clear();
        SubBatches.Clear();
        Assignments.Clear();
        LargestWithScripts = null;
        Spanning = null;
        FirstLacksMemory = false;
    }

    /// <summary>Empties the plan, and frees its lists if a long pipeline has enlarged them. True if a round had many requests.</summary>
    public bool Trim()
    {
        Clear();
        Assignments.Capacity = Math.Min(Assignments.Capacity, CommandPipeline.UsualCommands);
        if (SubBatches.Capacity <= RetainedRequests)
        {
            return false;
        }

        SubBatches.Capacity = 0;
        Requests.Capacity = 0;
        return true;
    }
}

/// <summary>The request in which a command is sent.</summary>
/// <param name="Command">The command's index among the commands that were planned.</param>
/// <param name="Request">The request's index in <see cref="RoundPlan.Requests"/>.</param>
internal readonly record struct Assignment(int Command, int Request);

/// <summary>The commands that are sent as one request. They have one slot, unless the <see cref="RoundKind"/> says otherwise.</summary>
internal struct SubBatch
{
    /// <summary>The index of the first command among the commands that were planned.</summary>
    public int First;

    /// <summary>The number of commands.</summary>
    public int Count;

    /// <summary>The arguments of each command. They are collected only once there are two commands, and are null until then.</summary>
    public List<ReadOnlyMemory<byte>[]>? Commands;

    /// <summary>The flags of all commands together.</summary>
    public DataFlags Flags;

    /// <summary>True if any command runs a script.</summary>
    public bool HasScripts;

    /// <summary>An upper bound on the size of all arguments.</summary>
    public int Bytes;

    /// <summary>The number of arguments of all commands.</summary>
    public int ArgumentCount;

    /// <summary>The memory that is reserved for the replies.</summary>
    public int ReplyBytes;

    /// <summary>For <see cref="RoundKind.Reads"/>: the start that the request carries.</summary>
    public ReadStart? Start;

    /// <summary>After the shard has answered: the replies that have not been given to their commands yet.</summary>
    public ReadOnlyMemory<byte> UntakenReplies;

    /// <summary>For <see cref="RoundKind.Reads"/>: how many of the <see cref="UntakenReplies"/> are from unchanged records.</summary>
    public int UnchangedReplies;
}
