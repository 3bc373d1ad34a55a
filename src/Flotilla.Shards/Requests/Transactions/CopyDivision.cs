using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// <c>RENAME</c>, <c>RENAMENX</c> or <c>COPY</c> of a string. The part reads the source, and the anchor writes what it has found. So a
/// source that changes all the time needs no second attempt.
/// </summary>
internal sealed class CopyDivision : Division
{
    private readonly BatchHead _head;
    private readonly string _name;
    private readonly ReadOnlyMemory<byte> _source;
    private readonly ReadOnlyMemory<byte> _target;
    private readonly bool? _replaces; // null if an option is wrong
    private readonly bool _hasPart;
    private Command _decided;

    public CopyDivision(DecodedBatch batch, Func<ReadOnlyMemory<byte>, int> shareOf)
    {
        var (command, arguments) = batch.Commands[0];
        _replaces = command.Name == "copy" ? Replaces(arguments.AsSpan(3)) : command.Name == "rename";

        // A shard words the error for a wrong option. It needs no source for that.
        (_head, _name, _source, _target) = (batch.Head, command.Name, arguments[_replaces is null ? 2 : 1], arguments[2]);
        _hasPart = shareOf(_target) != shareOf(_source);
        _decided = RedisBatch.Of([[arguments[0], _source, .. arguments[2..]]], [], _head);
    }

    public static bool Fits(DecodedBatch batch) =>
        batch is { Watched: [], Commands: [{ Command.Name: "rename" or "renamenx" or "copy" }] };

    public override Command Share(int number) => number == 0
        ? _decided
        : RedisBatch.Of(
            [[Word("GET"), _source], [Word("PEXPIRETIME"), _source], [Word(_name == "copy" ? "TYPE" : "DEL"), _source]], [], _head);

    public override Command ToReserve() => RedisBatch.Of([[Word("TYPE"), _target]], [], _head);

    public override CommandResult? Prepared(int number, in CommandResult result)
    {
        if (RedisBatch.RepliesOf(in result) is not [var value, var expiry, _])
        {
            return result;
        }

        if (value.Span[0] != '$')
        {
            return Reply(value.Span[0] == '-' ? $"-{DataErrors.CollectionLeavesSlot}" : _name == "copy" ? ":0" : "-ERR no such key");
        }

        ReadOnlyMemory<byte>[] until = RedisDivision.NumberIn(expiry.Span) > 0 ? [Word("PXAT"), expiry[1..^2]] : [];
        _decided = RedisBatch.Of(
            [[Word("SET"), _target, RedisDivision.BodyOf(value)[..^2], .. until]],
            _replaces == true ? [] : [(_target, Version.None)], _head);
        return null;
    }

    public override CommandResult Join(in CommandResult decided) => (_hasPart, decided.Code) switch
    {
        (true, ResultCode.Ok) when _name != "rename" => Reply(":1"),
        (true, ResultCode.VersionMismatch) => Reply(":0"),
        _ => decided,
    };

    private static bool? Replaces(ReadOnlySpan<ReadOnlyMemory<byte>> options)
    {
        var replaces = false;
        for (var at = 0; at < options.Length; at++)
        {
            if (Ascii.EqualsIgnoreCase(options[at].Span, "replace"))
            {
                replaces = true;
            }
            else if (!Ascii.EqualsIgnoreCase(options[at].Span, "db") || ++at == options.Length || options[at].Span is not [(byte)'0'])
            {
                return null;
            }
        }

        return replaces;
    }

    private static byte[] Word(string text) => Encoding.ASCII.GetBytes(text);

    private static CommandResult Reply(string line)
    {
        var replies = new EncodedWriter();
        replies.Bytes(Word($"{line}\r\n"));
        return new CommandResult(ResultCode.Ok, default, replies.Written);
    }
}
