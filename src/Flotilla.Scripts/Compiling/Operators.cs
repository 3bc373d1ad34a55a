using Lua.Runtime;

namespace Flotilla.Scripts.Compiling;

/// <summary>
/// Implements Lua operators with the semantics of Lua 5.1, and within a script's time and memory limits. The library LuaCSharp, which runs
/// the scripts, gives neither. So the <see cref="Rewriter"/> replaces its instructions for these operators by calls of the functions here.
/// </summary>
internal static class Operators
{
    private const int MaxMetatables = 100;

    public static LuaValue Concat { get; } = new LuaFunction(static (call, _) =>
        Join(call.Arguments) is { } text ? new(call.Return(text)) : ConcatInPairsAsync(call));

    public static LuaValue Length { get; } = new LuaFunction(static (call, _) => new(call.Return(LengthOfOperand(call))));

    public static LuaValue Modulo { get; } = Arithmetic("__mod", static (a, b) => a - (Math.Floor(a / b) * b)).Method;

    public static LuaValue Equal { get; } = new LuaFunction(static (call, _) => EqualAsync(call));

    /// <summary>
    /// Runs before <c>table[key] = value</c>, and checks the memory that the table, or a table in its <c>__newindex</c> chain, may grow by.
    /// </summary>
    public static LuaValue MakeRoom { get; } = new LuaFunction(static (call, _) =>
    {
        var target = call.At(0);
        for (var i = 0; i < MaxMetatables && target.AsTable() is { } table; i++)
        {
            table.MakeRoom(call.At(1));
            target = target.Metamethod("__newindex");
        }

        return new(call.Return());
    });

    /// <summary>Does nothing. It is called only because a call resets the top of the stack.</summary>
    public static LuaValue Nothing { get; } = new LuaFunction(static (call, _) => new(call.Return()));

    /// <summary>
    /// Runs after a table constructor that ends with a call or with <c>...</c>, so that <c>#</c> gives the length of Lua 5.1.
    /// </summary>
    public static LuaValue Fit { get; } = new LuaFunction(static (call, _) => new(call.Return(call.Table(0).Fitted())));

    public static LuaValue[] All { get; } = [Concat, Length, Modulo, Equal, MakeRoom, Nothing, Fit];

    /// <summary>Metamethods of strings. LuaCSharp calls them for a numeral that it can't read, such as the score "inf".</summary>
    public static (string Name, LuaValue Method)[] OfStrings { get; } =
    [
        Arithmetic("__add", static (a, b) => a + b),
        Arithmetic("__sub", static (a, b) => a - b),
        Arithmetic("__mul", static (a, b) => a * b),
        Arithmetic("__div", static (a, b) => a / b),
        Arithmetic("__pow", Math.Pow),
        ("__unm", new LuaFunction(static (call, _) => new(call.Return(
            -call.At(0).AsNumber() ?? throw Refusal(call, "perform arithmetic on", 0, call.At(0)))))),
    ];

    private static int LengthOfOperand(Call call)
    {
        var operand = call.At(0);
        return operand.AsString()?.Length ?? operand.AsTable()?.Length() ?? throw Refusal(call, "get length of", 0, operand);
    }

    /// <summary>The operator <c>==</c>. The metamethod <c>__eq</c> is called only if both operands have the same one.</summary>
    private static async ValueTask<int> EqualAsync(Call call)
    {
        var (left, right) = (call.At(0), call.At(1));
        if (left == right)
        {
            return call.Return(true);
        }

        var method = left.Metamethod("__eq");
        var haveSameMethod = !method.IsNil() && method == right.Metamethod("__eq");
        return call.Return(haveSameMethod && (await Sandbox.Current.CallAsync(method, left, right)).ToBoolean());
    }

    private static (string Name, LuaValue Method) Arithmetic(string name, Func<double, double, double> operation)
    {
        return (name, new LuaFunction((call, _) =>
        {
            if ((call.At(0).AsNumber(), call.At(1).AsNumber()) is ({ } a, { } b))
            {
                return new(call.Return(operation(a, b)));
            }

            // LuaCSharp overlooks the error of a task that has already failed. Reading the result of such a task throws the error here.
            var result = ReturnAsync(call, ByMetamethodAsync(call, name, 0, call.At(1), isLeftWrong: call.At(0).AsNumber() is null));
            return result.IsCompleted ? new(result.Result) : result;
        }));

        static async ValueTask<int> ReturnAsync(Call call, ValueTask<LuaValue> value) => call.Return(await value);
    }

    /// <summary>Concatenates strings and numbers. Returns null if any value has another type.</summary>
    private static string? Join(params ReadOnlySpan<LuaValue> values)
    {
        var parts = new string[values.Length];
        var length = 0L;
        for (var i = 0; i < parts.Length; i++)
        {
            if (values[i].AsText() is not { } part)
            {
                return null;
            }

            parts[i] = part;
            length += part.Length;
        }

        Budget.Current.ReserveText(length);
        return string.Concat(parts);
    }

    /// <summary>Concatenates from right to left, and calls <c>__concat</c> for each pair that is not only strings and numbers.</summary>
    private static async ValueTask<int> ConcatInPairsAsync(Call call)
    {
        var right = call.Arguments[^1];
        for (var i = call.ArgumentCount - 2; i >= 0; i--)
        {
            right = Join(call.At(i), right) ?? await ByMetamethodAsync(call, "__concat", i, right, call.At(i).AsText() is null);
        }

        return call.Return(right);
    }

    /// <summary>Calls the metamethod of the left operand, or else of the right one. If neither has one, throws Lua's error.</summary>
    private static ValueTask<LuaValue> ByMetamethodAsync(Call call, string name, int leftIndex, LuaValue right, bool isLeftWrong)
    {
        var left = call.At(leftIndex);
        var method = left.Metamethod(name).IsNil() ? right.Metamethod(name) : left.Metamethod(name);
        if (method.IsNil())
        {
            var verb = name == "__concat" ? "concatenate" : "perform arithmetic on";
            throw isLeftWrong ? Refusal(call, verb, leftIndex, left) : Refusal(call, verb, leftIndex + 1, right);
        }

        return Sandbox.Current.CallAsync(method, left, right);
    }

    /// <summary>Builds the error for an operand of the wrong type, such as "attempt to concatenate local 'x' (a nil value)".</summary>
    private static ScriptError Refusal(Call call, string verb, int operand, LuaValue value)
    {
        var frames = call.State.GetCallStackFrames();
        var code = ((LuaClosure)frames[^2].Function).Proto; // The last frame is the operator's own, and the one before it the script's.
        var at = frames[^1].CallerInstructionIndex;
        var instruction = code.Code[at];

        // The arguments of a call follow the function in register A. An arithmetic instruction has its operands in B and C.
        var arithmeticOperand = operand == 0 ? instruction.B : instruction.C;
        var register = instruction.OpCode == OpCode.Call ? instruction.A + 1 + operand : arithmeticOperand;
        return ScriptError.Of(ScriptError.Attempted(verb, NameOf(code, at, register), value.TypeName()));
    }

    /// <summary>
    /// Names the variable or field whose value a register holds, by walking back through the instructions. Empty if that is unknown.
    /// </summary>
    private static string NameOf(Prototype code, int at, int register)
    {
        // The first registers hold the local variables that are in scope. For a higher one, find the instruction that last wrote it.
        var locals = code.LocalVariables.ToArray().Where(local => local.StartPc <= at && at < local.EndPc).ToArray();
        for (var earlier = at - 1; earlier >= 0 && register >= locals.Length; earlier--)
        {
            var instruction = code.Code[earlier];
            if (instruction.A != register || !Instruction.TestAMode(instruction.OpCode))
            {
                continue;
            }

            switch (instruction.OpCode)
            {
                case OpCode.Move:
                    register = instruction.B;
                    break;
                case OpCode.GetTable or OpCode.GetTabUp:
                    var key = Instruction.IsConstant(instruction.C)
                        ? code.Constants[Instruction.ConstantIndex(instruction.C)].AsString()
                        : null;
                    return $"{(instruction.OpCode == OpCode.GetTable ? "field" : "global")} '{key ?? "?"}'";
                default:
                    return instruction.OpCode == OpCode.GetUpVal ? $"upvalue '{code.UpValues[instruction.B].Name}'" : "";
            }
        }

        return register < locals.Length ? $"local '{locals[register].Name}'" : "";
    }
}
