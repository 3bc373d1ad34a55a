using Flotilla.Redis;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>A command of a script. The leader and the replicas run it in the same way.</summary>
internal readonly record struct ScriptCall(DataCommand Command, ReadOnlyMemory<byte>[] Arguments, bool IsResp2);
