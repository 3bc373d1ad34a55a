using Lua.Runtime;

namespace Flotilla.Scripts.Compiling;

/// <summary>The functions that the <see cref="Rewriter"/> puts in the place of instructions.</summary>
internal static class Operators
{
    private const int MaxMetatables = 100;

    public static LuaValue Concat { get; } = new LuaFunction(static (call, _) =>
        Join(call.Arguments) is { } text ? new(call.Return(text)) : ConcatInPairsAsync(call));

    public static LuaValue Length { get; } = new LuaFunction(static (call, _) => new(call.Return(
        call.At(0).AsString()?.Length ?? call.At(0).AsTable()?.Length() ?? throw Refusal(call, "get length of", 0, call.At(0)))));

    public static LuaValue Modulo { get; } = Arithmetic("__mod", static (a, b) => a - (Math.Floor(a / b) * b)).Method;

    public static LuaValue Equal { get; } = new LuaFunction(static async (call, _) => call.Return(call.At(0) == call.At(1)
        || (call.At(0).Metamethod("__eq") is { Type: not LuaValueType.Nil } method && method == call.At(1).Metamethod("__eq")
            && (await Sandbox.Current.CallAsync(method, call.At(0), call.At(1))).ToBoolean())));

    public static LuaValue MakeRoom { get; } = new LuaFunction(static (call, _) =>
    {
        var target = call.At(0);
        for (var i = 0; i < MaxMetatables && target.AsTable() is { } table; i++, target = target.Metamethod("__newindex"))
        {
            table.MakeRoom(call.At(1));
        }

        return new(call.Return());
    });

    public static LuaValue Nothing { get; } = new LuaFunction(static (call, _) => new(call.Return()));

    /// <summary>Follows a constructor that ends with all results of a call, or with <c>...</c>.</summary>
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

    private static (string Name, LuaValue Method) Arithmetic(string name, Func<double, double, double> operation)
    {
        return (name, new LuaFunction((call, _) =>
        {
            if ((call.At(0).AsNumber(), call.At(1).AsNumber()) is ({ } a, { } b))
            {
                return new(call.Return(operation(a, b)));
            }

            // LuaCSharp overlooks the error of a metamethod whose task has already failed.
            var result = ReturnAsync(call, ByMetamethodAsync(call, name, 0, call.At(1), isLeftWrong: call.At(0).AsNumber() is null));
            return result.IsCompleted ? new(result.Result) : result;
        }));

        static async ValueTask<int> ReturnAsync(Call call, ValueTask<LuaValue> value) => call.Return(await value);
    }

    private static string? Join(params ReadOnlySpan<LuaValue> values)
    {
        var (parts, length) = (new string[values.Length], 0L);
        for (var i = 0; i < parts.Length; i++)
        {
            if (values[i].AsText() is not { } part)
            {
                return null;
            }

            (parts[i], length) = (part, length + part.Length);
        }

        Budget.Current.ReserveText(length);
        return string.Concat(parts);
    }

    private static async ValueTask<int> ConcatInPairsAsync(Call call)
    {
        var right = call.Arguments[^1];
        for (var i = call.ArgumentCount - 2; i >= 0; i--)
        {
            right = Join(call.At(i), right) ?? await ByMetamethodAsync(call, "__concat", i, right, call.At(i).AsText() is null);
        }

        return call.Return(right);
    }

    private static ValueTask<LuaValue> ByMetamethodAsync(Call call, string name, int index, LuaValue right, bool isLeftWrong)
    {
        var (left, verb) = (call.At(index), name == "__concat" ? "concatenate" : "perform arithmetic on");
        var method = left.Metamethod(name).IsNil() ? right.Metamethod(name) : left.Metamethod(name);
        return !method.IsNil() ? Sandbox.Current.CallAsync(method, left, right)
            : throw (isLeftWrong ? Refusal(call, verb, index, left) : Refusal(call, verb, index + 1, right));
    }

    private static ScriptError Refusal(Call call, string verb, int operand, LuaValue value)
    {
        var frames = call.State.GetCallStackFrames();
        var (code, at) = (((LuaClosure)frames[^2].Function).Proto, frames[^1].CallerInstructionIndex);
        var step = code.Code[at];
        var register = step.OpCode == OpCode.Call ? step.A + 1 + operand : operand == 0 ? step.B : step.C;
        return ScriptError.Of(ScriptError.Attempted(verb, NameOf(code, at, register), value.TypeName()));
    }

    // Walks back to where the value of a register came from.
    private static string NameOf(Prototype code, int at, int register)
    {
        var locals = code.LocalVariables.ToArray().Where(one => one.StartPc <= at && at < one.EndPc).ToArray();
        while (register >= locals.Length && --at >= 0)
        {
            var step = code.Code[at];
            if (step.A != register || !Instruction.TestAMode(step.OpCode))
            {
                continue;
            }

            switch (step.OpCode)
            {
                case OpCode.Move:
                    register = step.B;
                    break;
                case OpCode.GetTable or OpCode.GetTabUp:
                    var key = Instruction.IsConstant(step.C) ? code.Constants[Instruction.ConstantIndex(step.C)].AsString() : null;
                    return $"{(step.OpCode == OpCode.GetTable ? "field" : "global")} '{key ?? "?"}'";
                default:
                    return step.OpCode == OpCode.GetUpVal ? $"upvalue '{code.UpValues[step.B].Name}'" : "";
            }
        }

        return register < locals.Length ? $"local '{locals[register].Name}'" : "";
    }
}
