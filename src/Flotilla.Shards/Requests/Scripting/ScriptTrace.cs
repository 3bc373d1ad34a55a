using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>
/// The log's representation of a Lua script that the leader has run: the Redis commands that the script called, and its reply. Replicas
/// replay these commands and run no Lua, as in the effects replication of Redis.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The trace contains the commands that changed records, each with the state of the random number generator that it saw. Its batch
/// has a <see cref="ScriptGuard"/>, and runs only on the state that the leader saw. So the script is atomic and linearizable, even if its
/// leader was out of date, and even if it only reads. Nothing depends on the replies to the commands.</item>
/// <item>In old entries a batch has no guard. The trace then contains all commands, and a digest of their
/// replies. It takes effect only if the commands get the same replies at its position in the log.</item>
/// <item>If the guard or the digest does not match, the script counts as not run, like a script that is logged without a trace. Its batch
/// ends before it, and the client's node resends the rest under a new write ID.</item>
/// <item>A batch keeps its write ID when its scripts are replaced by traces. So only one of its attempts, at any leader or shard, takes
/// effect.</item>
/// <item>The commands of a traced batch use the time at which the leader began to run it, and not the time of the log entry. But a record
/// that has expired by the time of the entry stays invisible to them, so no expired record reappears.</item>
/// </list>
/// <code>
/// trace = nowMs:i64   isStopped:u8   digest:u64   reply:bytes (ScriptReply)   call …
/// call  = (2 × picks + isResp2):varint   arguments:varint   arguments × bytes        picks: see ScriptCall.Picks
/// </code>
/// </remarks>
/// <param name="NowMs">The time that the script saw.</param>
/// <param name="IsStopped">The script exceeded a limit, so the trace has no calls, and its transaction fails.</param>
/// <param name="Digest">The digest of the replies to the calls; 0 if the trace contains only the writes.</param>
/// <param name="Reply">What the script returned.</param>
/// <param name="Calls">The data commands that the script called.</param>
internal sealed record ScriptTrace(long NowMs, bool IsStopped, ulong Digest, ReadOnlyMemory<byte> Reply, ReadOnlyMemory<byte> Calls)
{
    /// <summary>The maximum size of the command that carries a trace, excluding the reply and the calls.</summary>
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
        return new(
            NowMs: reader.Int64(), IsStopped: reader.Byte() == 1, Digest: reader.UInt64(), Reply: reader.Bytes(),
            Calls: logged.Arguments[1][reader.At..]);
    }

    /// <summary>The time of a batch's traces; null if it has none.</summary>
    public static long? TimeOf(DecodedBatch batch) =>
        batch.Head.HasScripts ? batch.Commands.Select(Of).FirstOrDefault(static trace => trace is not null)?.NowMs : null;

    /// <summary>The calls of a trace, or the command itself if it is not a trace.</summary>
    public static IEnumerable<(DataCommand Command, ReadOnlyMemory<byte>[] Arguments)> Expand(
        (DataCommand, ReadOnlyMemory<byte>[]) logged) =>
        Of(logged)?.ReadCalls().Select(static call => (call.Command, call.Arguments)) ?? [logged];

    public static void AddCall(EncodedWriter calls, in ScriptCall call)
    {
        // One number holds two fields: the lowest bit is IsResp2, and the bits above it are Picks, the state of the random generator.
        calls.Varint((2UL * call.Picks) + (call.IsResp2 ? 1u : 0));
        calls.Varint((uint)call.Arguments.Length);
        foreach (var argument in call.Arguments)
        {
            calls.Bytes(argument.Span);
        }
    }

    public IEnumerable<ScriptCall> ReadCalls()
    {
        var unread = Calls;
        while (!unread.IsEmpty)
        {
            yield return TakeCall(ref unread);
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

    private static ScriptCall TakeCall(ref ReadOnlyMemory<byte> unread)
    {
        var reader = new EncodedReader<MalformedPayloadException>(unread);
        var picksAndProtocol = reader.Varint(ulong.MaxValue);
        var arguments = new ReadOnlyMemory<byte>[reader.Int32(1, reader.Remaining)];
        for (var i = 0; i < arguments.Length; i++)
        {
            arguments[i] = reader.Bytes();
        }

        var command = Ascii.Equals(arguments[0].Span, DataCommands.PublishName)
            ? DataCommand.Publish
            : ScriptCommands.Find(arguments[0].Span);
        reader.Require(command?.Accepts(arguments.Length) == true, "a script has called an unknown command");
        unread = unread[reader.At..];
        return new(command!, arguments, IsResp2: picksAndProtocol % 2 == 1) { Picks = (uint)(picksAndProtocol / 2) };
    }
}
