using Flotilla.Primitives;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Shards.State.Transactions;

/// <summary>
/// An immutable copy of a shard's two-phase commit state (<see cref="TransactionTable"/>), for a snapshot. Any thread may read it.
/// <c>Parts</c> are the prepared writes that wait for an outcome, <c>Decisions</c> are the outcomes that this shard has decided, and
/// <c>Floor</c> is the lowest attempt number that the shard still accepts.
/// </summary>
/// <remarks><code>table = floor:varint  list of part  list of (attempt  index:varint  parts)</code>Both lists are sorted by ID.</remarks>
internal sealed record TransactionImage(ulong Floor, Part[] Parts, Decision[] Decisions)
{
    public static TransactionImage Empty { get; } = new(0, [], []);

    /// <summary>Reads what <see cref="Encode"/> wrote. The memory must not change afterwards.</summary>
    public static TransactionImage Decode(ReadOnlyMemory<byte> bytes)
    {
        if (bytes.IsEmpty)
        {
            return Empty;
        }

        var reader = new EncodedReader<MalformedImageException>(bytes);
        var floor = reader.Varint(ulong.MaxValue);
        var parts = reader.List(static (ref from) => Part.Read(ref from));
        var decisions = reader.List(static (ref from) => new Decision(from.Attempt(), from.Index(), from.Parts()));
        reader.Require(reader.Remaining == 0, "bytes follow the transactions");
        return new TransactionImage(floor, parts, decisions);
    }

    /// <summary>Encodes the table. Empty for a shard that knows of no transaction.</summary>
    public ReadOnlyMemory<byte> Encode()
    {
        if (Floor == 0 && Parts.Length == 0 && Decisions.Length == 0)
        {
            return default;
        }

        var writer = new EncodedWriter();
        writer.Varint(Floor);
        writer.List([.. Parts.OrderBy(static part => part.Attempt.Id)], static (to, part) => part.Write(to));
        writer.List([.. Decisions.OrderBy(static decision => decision.Attempt.Id)], static (to, decision) =>
        {
            to.Attempt(decision.Attempt);
            to.Varint(decision.Index.Value);
            to.Parts(decision.Committed);
        });
        return writer.Written;
    }
}
