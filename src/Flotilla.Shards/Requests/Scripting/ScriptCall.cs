using Flotilla.Redis;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>A command of a script. The leader and the replicas run it in the same way.</summary>
internal readonly record struct ScriptCall(DataCommand Command, ReadOnlyMemory<byte>[] Arguments, bool IsResp2)
{
    /// <summary>How many random numbers the commands before it have drawn. Only in the trace of a batch with a guard.</summary>
    public uint Picks { get; init; }
}
