using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Redis.Bitmaps;

/// <summary>
/// <c>BITFIELD</c> and <c>BITFIELD_RO</c>, which read and write integers of up to 64 bits at any bit offset of a string. All operations are
/// parsed first, and then applied to a copy of the string. A helper that returns false or null has written the error reply.
/// </summary>
internal static class BitFieldCommand
{
    private const string InvalidType = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";

    public static void Run(DataRun call, bool mayWrite)
    {
        if (ReadOperations(call) is not { } operations)
        {
            return;
        }

        // How many bits the string needs to hold all written fields; null if the command only reads.
        var neededBits = operations.Where(static operation => operation.IsWrite).Max(static write => (long?)write.Offset + write.Width);
        if (neededBits is not null && !mayWrite)
        {
            _ = call.Fail("ERR BITFIELD_RO only supports the GET subcommand");
            return;
        }

        if (!call.TryFindText(1, out var text))
        {
            return;
        }

        if (neededBits is not { } bits)
        {
            WriteReply(call, operations.ConvertAll(operation => (long?)operation.Read(BitmapCommands.BytesOf(text))));
        }
        else if (BitmapCommands.TryCopy(call, text, bits, out var changed))
        {
            var results = operations.ConvertAll(operation => operation.Apply(changed));
            if (BitmapCommands.TrySave(call, text, changed))
            {
                // A write that failed with an overflow has a null result. If all failed, the string has at most become longer.
                call.HasOnlyPadded = !operations.Where((operation, i) => operation.IsWrite && results[i] is not null).Any();
                WriteReply(call, results);
            }
        }
    }

    public static bool IsWritingVerb(ReadOnlyMemory<byte> word) =>
        Ascii.EqualsIgnoreCase(word.Span, "SET"u8) || Ascii.EqualsIgnoreCase(word.Span, "INCRBY"u8);

    private static void WriteReply(DataRun call, List<long?> results)
    {
        call.Reply.Array(results.Count);
        foreach (var result in results)
        {
            if (result is { } number)
            {
                call.Reply.Number(number);
            }
            else
            {
                call.Reply.Null();
            }
        }
    }

    private static List<Operation>? ReadOperations(DataRun call)
    {
        var operations = new List<Operation>();
        var overflow = "WRAP"; // An OVERFLOW option applies to all operations after it.
        var isValid = true;
        for (var at = 2; isValid && at < call.Count; at++)
        {
            var verb = call.Option(at);
            var argumentsLeft = call.Count - at - 1;
            switch (verb, argumentsLeft)
            {
                case ("OVERFLOW", >= 1):
                    overflow = call.Option(++at);
                    isValid = overflow is "WRAP" or "SAT" or "FAIL" || call.Fail("ERR Invalid OVERFLOW type specified");
                    break;
                case ("GET", >= 2) or ("SET" or "INCRBY", >= 3):
                    var offset = 0L;
                    var number = 0L;
                    isValid = TryType(call, call[++at].Span, out var isSigned, out var width)
                        && TryOffset(call, call[++at], (int)width, out offset)
                        && (verb == "GET" || call.TryInteger(call[++at], out number));
                    operations.Add(new Operation(verb, isSigned, (int)width, offset, number, overflow));
                    break;
                default:
                    isValid = call.Fail(DataErrors.Syntax);
                    break;
            }
        }

        return isValid ? operations : null;
    }

    /// <summary>Parses a field type such as <c>i16</c> or <c>u8</c>.</summary>
    private static bool TryType(DataRun call, ReadOnlySpan<byte> text, out bool isSigned, out long width)
    {
        isSigned = text is [(byte)'i', ..];
        width = 0;
        var isType = text is [(byte)'i' or (byte)'u', .. var digits] && IntegerText.TryParse(digits, out width);
        var maxWidth = isSigned ? 64 : 63;
        return (isType && width > 0 && width <= maxWidth) || call.Fail(InvalidType);
    }

    /// <summary>Parses a bit offset. With a leading <c>#</c>, it counts fields of the given width instead of bits.</summary>
    private static bool TryOffset(DataRun call, ReadOnlyMemory<byte> text, int width, out long offset) => text.Span is [(byte)'#', ..]
        ? BitmapCommands.TryOffset(call, text[1..], width, out offset)
        : BitmapCommands.TryOffset(call, text, unit: 1, out offset);

    private readonly record struct Operation(string Verb, bool IsSigned, int Width, long Offset, long Number, string Overflow)
    {
        public bool IsWrite => Verb != "GET";

        public long Read(ReadOnlySpan<byte> bytes)
        {
            var bits = (long)Bits.Read(bytes, Offset, Width);
            return IsSigned ? bits << (64 - Width) >> (64 - Width) : bits; // The two shifts extend the sign.
        }

        /// <summary>Applies the operation, and returns its reply: null if it fails because of an overflow.</summary>
        public long? Apply(Span<byte> bytes)
        {
            var old = Read(bytes);
            if (Verb == "GET")
            {
                return old;
            }

            var assigned = IsSigned ? (Int128)Number : (ulong)Number;
            var wanted = Verb == "INCRBY" ? (Int128)old + Number : assigned;
            var lowest = IsSigned ? -(Int128.One << (Width - 1)) : 0;
            var highest = lowest + (Int128.One << Width) - 1;
            var saturated = Int128.Clamp(wanted, lowest, highest);
            if (saturated != wanted && Overflow == "FAIL")
            {
                return null;
            }

            Bits.Write(bytes, Offset, Width, (ulong)(Overflow == "SAT" ? saturated : wanted));
            return Verb == "SET" ? old : Read(bytes);
        }
    }
}
