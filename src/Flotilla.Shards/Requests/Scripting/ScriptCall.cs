using Flotilla.Redis;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>A command that a script calls. The leader and the replicas execute it identically.</summary>
internal readonly record struct ScriptCall(DataCommand Command, ReadOnlyMemory<byte>[] Arguments, bool IsResp2)
{
    /// <summary>How many random numbers the preceding commands have drawn. Only set in the trace of a batch with a guard.</summary>
    public uint Picks { get; init; }
}
