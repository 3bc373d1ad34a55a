using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>What stands in the log for a script that the leader has run. Replicas repeat its commands, and run no Lua.</summary>
/// <remarks>
/// <list type="number">
/// <item>The trace has the commands that have changed records, each with the state of chance that it saw. Its batch has a
/// <see cref="ScriptGuard"/>, and runs only on the state that the leader saw. So the script is atomic and linearizable, whatever its leader
/// knew, and also if it only reads. No reply of a command decides anything.</item>
/// <item>Below <see cref="FormatLevel.ScriptGuards"/> a batch has no guard. The trace then has all commands, and a digest of their replies.
/// It takes effect only if they get the same replies at its place in the log.</item>
/// <item>Otherwise it counts as not run, like a script that is in the log without a trace. Its batch ends before it, and the client's
/// node sends the rest under a new name.</item>
/// <item>A batch keeps its name when its scripts are replaced. So of all attempts, at any leader or shard, one has an effect.</item>
/// <item>The commands of such a batch see the time at which the leader began it, which is after the client has sent it. But they find no
/// record that has expired by the log time, so none comes back.</item>
/// </list>
/// <code>
/// trace = nowMs:i64   isStopped:u8   digest:u64   reply:bytes (ScriptReply)   call …
/// call  = (2 × picks + isResp2):varint   arguments:varint   arguments × bytes
/// </code>
/// </remarks>
/// <param name="NowMs">The time that the script has seen.</param>
/// <param name="IsStopped">It has exceeded a limit, so it has no calls, and its transaction fails.</param>
/// <param name="Digest">Of the replies to its calls; 0 if it has only the writes.</param>
/// <param name="Reply">What it has returned.</param>
/// <param name="Calls">Its commands for records.</param>
internal sealed record ScriptTrace(long NowMs, bool IsStopped, ulong Digest, ReadOnlyMemory<byte> Reply, ReadOnlyMemory<byte> Calls)
{
    /// <summary>The most bytes of that command beside the reply and the calls.</summary>
    public const int FrameBytes = 64;

    private static readonly byte[] NameBytes = Encoding.ASCII.GetBytes(DataCommands.TraceName);

    /// <summary>The trace in a command; null for another command.</summary>
    public static ScriptTrace? Of((DataCommand Command, ReadOnlyMemory<byte>[] Arguments) logged)
    {
        if (logged.Command.Name != DataCommands.TraceName)
        {
            return null;
        }

        var reader = new EncodedReader<MalformedPayloadException>(logged.Arguments[1]);
        return new(reader.Int64(), reader.Byte() == 1, reader.UInt64(), reader.Bytes(), logged.Arguments[1][reader.At..]);
    }

    /// <summary>The time of a batch's traces; null if it has none.</summary>
    public static long? TimeOf(DecodedBatch batch) =>
        batch.Head.HasScripts ? batch.Commands.Select(Of).FirstOrDefault(static trace => trace is not null)?.NowMs : null;

    /// <summary>A command, or those of its trace.</summary>
    public static IEnumerable<(DataCommand Command, ReadOnlyMemory<byte>[] Arguments)> Expand(
        (DataCommand, ReadOnlyMemory<byte>[]) logged) =>
        Of(logged)?.ReadCalls().Select(static call => (call.Command, call.Arguments)) ?? [logged];

    public static void AddCall(EncodedWriter calls, in ScriptCall call)
    {
        calls.Varint((2UL * call.Picks) + (call.IsResp2 ? 1u : 0));
        calls.Varint((uint)call.Arguments.Length);
        foreach (var argument in call.Arguments)
        {
            calls.Bytes(argument.Span);
        }
    }

    public IEnumerable<ScriptCall> ReadCalls()
    {
        for (var rest = Calls; !rest.IsEmpty;)
        {
            yield return TakeCall(ref rest);
        }
    }

    public ReadOnlyMemory<byte>[] ToCommand()
    {
        var writer = new EncodedWriter(FrameBytes + Reply.Length + Calls.Length);
        writer.Int64(NowMs);
        writer.Varint(IsStopped ? 1u : 0);
        writer.UInt64(Digest);
        writer.Bytes(Reply.Span);
        writer.Append(Calls.Span);
        return [NameBytes, writer.Written];
    }

    private static ScriptCall TakeCall(ref ReadOnlyMemory<byte> rest)
    {
        var reader = new EncodedReader<MalformedPayloadException>(rest);
        var head = reader.Varint(ulong.MaxValue);
        var arguments = new ReadOnlyMemory<byte>[reader.Int32(1, reader.Remaining)];
        for (var i = 0; i < arguments.Length; i++)
        {
            arguments[i] = reader.Bytes();
        }

        var command = ScriptCommands.Find(arguments[0].Span);
        reader.Require(command?.Accepts(arguments.Length) == true, "a script has called an unknown command");
        rest = rest[reader.At..];
        return new(command!, arguments, IsResp2: head % 2 == 1) { Picks = (uint)(head / 2) };
    }
}
