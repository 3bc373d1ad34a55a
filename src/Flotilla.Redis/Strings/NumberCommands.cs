using System.Globalization;
using System.Text;

namespace Flotilla.Redis.Strings;

/// <summary>
/// <c>INCR</c>, <c>DECR</c>, <c>INCRBY</c>, <c>DECRBY</c> and <c>INCRBYFLOAT</c>. <c>call[1]</c> is the key, and a missing key counts as 0.
/// <c>call.Fail</c> and any <c>Try</c> method that takes the call have written the error reply if they return false.
/// </summary>
internal static class NumberCommands
{
    public static void Add(DataRun call)
    {
        if (call.TryInteger(call[2], out var amount))
        {
            Add(call, amount);
        }
    }

    public static void Subtract(DataRun call)
    {
        if (call.TryInteger(call[2], out var amount) && (amount != long.MinValue || call.Fail("ERR decrement would overflow")))
        {
            Add(call, -amount);
        }
    }

    public static void Add(DataRun call, long amount)
    {
        if (call.TryFindText(1, out var text)
            && TrySum(call, text?.Value, amount, out var sum)
            && call.TryPut(call[1], TextOf(sum), text?.ExpiresAtMs ?? 0))
        {
            call.Reply.Number(sum);
        }
    }

    public static void AddFraction(DataRun call)
    {
        if (!call.TryFindText(1, out var text))
        {
            return;
        }

        var number = Fraction.Zero;
        var isStoredValid = text is not { } stored || Fraction.TryParse(stored.Value.Span, out number);
        if (!isStoredValid || !Fraction.TryParse(call[2].Span, out var amount))
        {
            _ = call.Fail("ERR value is not a valid float");
        }
        else if (Fraction.TrySum(call, number, amount, out var sum) && call.TryPut(call[1], sum, text?.ExpiresAtMs ?? 0))
        {
            call.Reply.Bytes(sum);
        }
    }

    /// <summary>Adds to a number in decimal; none counts as 0.</summary>
    public static bool TrySum(
        DataRun call, ReadOnlyMemory<byte>? text, long amount, out long sum, string otherwise = DataErrors.NotInteger)
    {
        sum = amount;
        if (text is not { } digits)
        {
            return true;
        }

        if (!call.TryInteger(digits, out var number, otherwise))
        {
            return false;
        }

        sum = unchecked(number + amount);
        var hasOverflowed = ((number ^ sum) & (amount ^ sum)) < 0; // The sign of the sum differs from the signs of both operands.
        return !hasOverflowed || call.Fail(DataErrors.Overflow);
    }

    public static byte[] TextOf(long number) => Encoding.ASCII.GetBytes(number.ToString(CultureInfo.InvariantCulture));
}
