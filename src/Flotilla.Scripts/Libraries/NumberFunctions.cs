using System.Buffers.Binary;
using static Flotilla.Scripts.Libraries.Library;

namespace Flotilla.Scripts.Libraries;

/// <summary>The libraries <c>math</c> and <c>bit</c>.</summary>
internal static class NumberFunctions
{
    private const double RadiansPerDegree = Math.PI / 180;

    public static Library Maths { get; } = new()
    {
        { "abs", Of(Math.Abs) }, { "ceil", Of(Math.Ceiling) }, { "floor", Of(Math.Floor) }, { "sqrt", Of(Math.Sqrt) },
        { "sin", Of(Math.Sin) }, { "cos", Of(Math.Cos) }, { "tan", Of(Math.Tan) },
        { "asin", Of(Math.Asin) }, { "acos", Of(Math.Acos) }, { "atan", Of(Math.Atan) },
        { "sinh", Of(Math.Sinh) }, { "cosh", Of(Math.Cosh) }, { "tanh", Of(Math.Tanh) },
        { "exp", Of(Math.Exp) }, { "log", Of(Math.Log) }, { "log10", Of(Math.Log10) },
        { "deg", Of(static angle => angle / RadiansPerDegree) }, { "rad", Of(static angle => angle * RadiansPerDegree) },
        { "huge", double.PositiveInfinity }, { "pi", Math.PI },
        { "atan2", static call => Math.Atan2(call.Number(0), call.Number(1)) },
        { "fmod", static call => call.Number(0) % call.Number(1) },
        { "mod", static call => call.Number(0) % call.Number(1) },
        { "pow", static call => Math.Pow(call.Number(0), call.Number(1)) },
        { "ldexp", static call => Math.ScaleB(call.Number(0), call.Integer(1)) },
        { "frexp", Many(SplitExponent) },
        { "modf", Many(static call => call.Return(Math.Truncate(call.Number(0)), FractionOf(call.Number(0)))) },
        { "max", static call => Fold(call, static (a, b) => b > a ? b : a) },
        { "min", static call => Fold(call, static (a, b) => b < a ? b : a) },
        { "random", Random },
        { "randomseed", Many(Seed) },
    };

    public static Library Bits { get; } = new()
    {
        { "tobit", Of(static number => BitsOf(number)) },
        { "bnot", Of(static number => ~BitsOf(number)) },
        { "bswap", Of(static number => BinaryPrimitives.ReverseEndianness(BitsOf(number))) },
        { "band", static call => BitsOf(Fold(call, static (a, b) => BitsOf(a) & BitsOf(b))) },
        { "bor", static call => BitsOf(Fold(call, static (a, b) => BitsOf(a) | BitsOf(b))) },
        { "bxor", static call => BitsOf(Fold(call, static (a, b) => BitsOf(a) ^ BitsOf(b))) },
        { "lshift", Shift(static (bits, count) => bits << count) },
        { "rshift", Shift(static (bits, count) => bits >>> count) },
        { "arshift", Shift(static (bits, count) => bits >> count) },
        { "rol", Shift(int.RotateLeft) },
        { "ror", Shift(int.RotateRight) },
        { "tohex", ToHex },
    };

    private static Func<Call, LuaValue> Of(Func<double, double> function) => call => function(call.Number(0));

    private static Func<Call, LuaValue> Shift(Func<int, int, int> shift) => call => shift(BitsOf(call.Number(0)), BitsOf(call.Number(1)));

    /// <summary>
    /// Converts a number to 32 bits, as LuaBitOp does. Adding 2^52 + 2^51 leaves the rounded integer in the lowest bits of the double.
    /// </summary>
    private static int BitsOf(double number) => (int)BitConverter.DoubleToInt64Bits(number + (3L << 51));

    private static double FractionOf(double number) => double.IsInfinity(number) ? 0 : number % 1;

    private static double Fold(Call call, Func<double, double, double> combine)
    {
        Budget.Current.Spend(call.ArgumentCount);
        var result = call.Number(0);
        for (var i = 1; i < call.ArgumentCount; i++)
        {
            result = combine(result, call.Number(i));
        }

        return result;
    }

    private static int SplitExponent(Call call)
    {
        var number = call.Number(0);
        var exponent = number == 0 || !double.IsFinite(number) ? 0 : Math.ILogB(number) + 1;
        return call.Return(Math.ScaleB(number, -exponent), exponent);
    }

    private static LuaValue ToHex(Call call)
    {
        // A negative number of digits asks for upper case.
        var digits = Math.Clamp(call.HasArgument(1) ? BitsOf(call.Number(1)) : 8, -8, 8);
        return BitsOf(call.Number(0)).ToString(digits < 0 ? "X8" : "x8")[^Math.Abs(digits)..];
    }

    // POSIX's srand48 and lrand48, so a seed gives the same numbers as in Redis.
    private static int Seed(Call call)
    {
        ScriptRun.Current.Seed = ((ulong)(uint)Numbers.ToLong(call.Number(0)) << 16) | 0x330E;
        return call.Return();
    }

    private static LuaValue Random(Call call)
    {
        // One step of lrand48: a linear congruential generator with 48 bits of state, whose result is the highest 31 bits.
        var state = ((ScriptRun.Current.Seed * 0x5DEECE66D) + 11) & ((1UL << 48) - 1);
        ScriptRun.Current.Seed = state;
        var fraction = (double)((state >> 17) % int.MaxValue) / int.MaxValue;
        if (call.ArgumentCount == 0)
        {
            return fraction;
        }

        if (call.ArgumentCount > 2)
        {
            throw ScriptError.Of("wrong number of arguments");
        }

        // The arguments are the bounds of an integer: either only the upper one, or both.
        var highAt = call.ArgumentCount - 1;
        var low = highAt == 0 ? 1 : call.Integer(0);
        var high = call.Integer(highAt);
        return low <= high ? Math.Floor(fraction * (1.0 + high - low)) + low : throw call.BadArgument(highAt, "interval is empty");
    }
}
