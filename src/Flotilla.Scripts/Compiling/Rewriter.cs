using Lua.Runtime;

namespace Flotilla.Scripts.Compiling;

/// <summary>
/// Patches the bytecode of one compiled Lua function. The virtual machine, LuaCSharp, runs some instructions without a bound on time or
/// memory, or differently from Lua 5.1. These are replaced, mostly by calls of <see cref="Operators"/>. Jumps and debug information are
/// then adjusted to the new positions.
/// <para>A, B and C are the operands of Lua's register-based instructions. A is usually the target register.</para>
/// </summary>
/// <param name="function">The function.</param>
/// <param name="definesEquality">The script names <c>__eq</c>, which LuaCSharp would call even to compare a table with nil.</param>
internal sealed class Rewriter(Prototype function, bool definesEquality)
{
    /// <summary>For the calls of <see cref="Operators"/>, and for the arguments of an iterator, which LuaCSharp does not count.</summary>
    private const int SpareRegisters = 4;

    /// <summary>As in Lua 5.1. Making a closure searches all open upvalues for each of its own.</summary>
    private const int MaxUpValues = 60;

    private readonly List<Instruction> _code = [];
    private readonly List<LuaValue> _constants = [.. function.Constants.ToArray().Select(Restored), .. Operators.All];

    /// <exception cref="FormatException">The function has too many upvalues, or a jump has become too long.</exception>
    public Prototype Rewrite()
    {
        if (function.UpValues.Length > MaxUpValues + 1) // One is for the global names.
        {
            throw new FormatException($"function at line {function.LineDefined} has more than {MaxUpValues} upvalues");
        }

        // For each old instruction, the index at which its replacement begins.
        var newIndexes = new int[function.Code.Length + 1];
        var lines = new List<int>();
        for (var at = 0; at < function.Code.Length; at++)
        {
            Add(function.Code[at]);
            newIndexes[at + 1] = _code.Count;
            lines.AddRange(Enumerable.Repeat(function.LineInfo[at], _code.Count - lines.Count));
        }

        for (var at = 0; at < function.Code.Length; at++)
        {
            // Jumps are relative to the following instruction, so their distances must be recomputed.
            if (function.Code[at] is { OpCode: OpCode.Jmp or OpCode.ForLoop or OpCode.ForPrep or OpCode.TForLoop } jump)
            {
                var distance = newIndexes[at + 1 + jump.SBx] - newIndexes[at + 1];
                if (Math.Abs(distance) > Instruction.MaxArgSBx)
                {
                    throw new FormatException("control structure too long");
                }

                jump.SBx = distance;
                _code[newIndexes[at]] = jump;
            }
        }

        var children = function.ChildPrototypes.ToArray().Select(child => new Rewriter(child, definesEquality).Rewrite());
        var locals = function.LocalVariables.ToArray()
            .Select(local => local with { StartPc = newIndexes[local.StartPc], EndPc = newIndexes[local.EndPc] });
        return new Prototype(
            function.ChunkName, function.LineDefined, function.LastLineDefined, function.ParameterCount,
            function.MaxStackSize + SpareRegisters, function.HasVariableArguments,
            [.. _constants], [.. _code], [.. children], [.. lines], [.. locals], [.. function.UpValues]);
    }

    /// <summary>Removes the suffix that the <see cref="Compiler"/> has appended to the names that only Lua 5.2 reserves.</summary>
    private static LuaValue Restored(LuaValue constant) =>
        constant.AsString() is ("goto" + Compiler.NameSuffix or "_ENV" + Compiler.NameSuffix) and var name
            ? name[..^Compiler.NameSuffix.Length]
            : constant;

    // Emits the replacement of one instruction. A case that ends with `break` also emits `old`, which it may have changed. A, B and C are
    // the operands of Lua 5.2's instructions (lopcodes.h). `spare` is the first register that the function does not use.
    private void Add(Instruction old)
    {
        var spare = function.MaxStackSize;
        switch (old.OpCode)
        {
            case OpCode.Concat:
                AddCall(Operators.Concat, old.B, old.A, [.. Enumerable.Range(old.B, old.C - old.B + 1)]);
                return;
            case OpCode.Len:
                AddCall(Operators.Length, spare, old.A, old.B);
                return;
            case OpCode.Mod:
                AddCall(Operators.Modulo, spare, old.A, old.B, old.C);
                return;
            case OpCode.Eq when definesEquality:
                AddCall(Operators.Equal, spare, spare, old.B, old.C);
                old = new() { OpCode = OpCode.Test, A = spare, C = old.A };
                break;
            case OpCode.SetTable when !IsConstantString(old.B):
                AddCall(Operators.MakeRoom, spare, null, old.A, old.B);
                break;
            case OpCode.SetTabUp when !IsConstantString(old.B):
                _code.Add(new() { OpCode = OpCode.GetUpVal, A = spare, B = old.A });
                AddCall(Operators.MakeRoom, spare, null, spare, old.B);
                _code.Add(new() { OpCode = OpCode.GetUpVal, A = spare, B = old.A });
                old = old with { OpCode = OpCode.SetTable, A = spare };
                break;
            case OpCode.GetTabUp when function.UpValues[old.B].Name != "_ENV":
                // LuaCSharp uses the wrong upvalue for its error, and the sandbox checks the keys of GetTable only.
                _code.Add(new() { OpCode = OpCode.GetUpVal, A = spare, B = old.B });
                old = old with { OpCode = OpCode.GetTable, B = spare };
                break;
            case OpCode.VarArg when old.B == 0:
                // The call lowers the top of the stack. Otherwise stale registers would count as values.
                AddCall(Operators.Nothing, old.A, null);
                break;
            case OpCode.SetList when old is { B: 0, C: > 0 }:
                _code.Add(old);
                AddCall(Operators.Fit, spare, old.A, old.A);
                return;
            case OpCode.Self:
                AddCopy(old.A + 1, old.B); // LuaCSharp forgets the object if __index is a function.
                break;
            case OpCode.TailCall:
                old = old with { OpCode = OpCode.Call, C = 0 }; // The error of "return redis.call(…)" needs the caller's line.
                break;
            default:
                break;
        }

        _code.Add(old);
    }

    /// <summary>Whether an operand is a constant string. Setting such a key cannot grow the array part of a table.</summary>
    private bool IsConstantString(int key) =>
        Instruction.IsConstant(key) && _constants[Instruction.ConstantIndex(key)].Type == LuaValueType.String;

    /// <summary>
    /// Emits a call. The function goes into <c>register</c>, and the operands into the registers after it. <c>result</c> is the register
    /// for the result, or null to discard it.
    /// </summary>
    private void AddCall(LuaValue callee, int register, int? result, params ReadOnlySpan<int> operands)
    {
        for (var i = operands.Length - 1; i >= 0; i--)
        {
            AddCopy(register + 1 + i, operands[i]);
        }

        _code.Add(new() { OpCode = OpCode.LoadK, A = register, Bx = _constants.LastIndexOf(callee) });

        // In a call, B is the number of arguments plus one, and C the number of results plus one.
        _code.Add(new() { OpCode = OpCode.Call, A = register, B = operands.Length + 1, C = result is null ? 1 : 2 });
        if (result is { } target && target != register)
        {
            AddCopy(target, register);
        }
    }

    private void AddCopy(int register, int operand) => _code.Add(Instruction.IsConstant(operand)
        ? new() { OpCode = OpCode.LoadK, A = register, Bx = Instruction.ConstantIndex(operand) }
        : new() { OpCode = OpCode.Move, A = register, B = operand });
}
