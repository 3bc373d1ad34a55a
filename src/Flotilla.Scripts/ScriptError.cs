using System.Text.RegularExpressions;
using Lua.Runtime;

namespace Flotilla.Scripts;

/// <summary>An error raised in a script, worded as Lua 5.1 words it, so that clients see the same messages as from Redis.</summary>
/// <param name="value">What <c>pcall</c> gets.</param>
/// <param name="line">The line of the script that has raised it.</param>
internal sealed partial class ScriptError(LuaValue value, int line) : LuaRuntimeException(null, value)
{
    /// <summary>The work that throwing an exception charges to the script's <see cref="Budget"/>.</summary>
    public const int Steps = 10_000;

    private const int LongestReply = 64 << 10;

    public int Line => line;

    /// <summary>What the client gets if the script does not catch it.</summary>
    public string ReplyText => Shortened(
        ErrorObject.AsTable() is { } table ? table["err"].AsText() ?? "ERR unknown error" : $"ERR {Values.Show(ErrorObject)}");

    /// <summary>Splits LuaCSharp's "attempt to …" message into the verb, and the type and optional name of each operand.</summary>
    [GeneratedRegex(@"^attempt to (?<verb>.+?)( (with )?a (?<type>[a-z ]+?) value(?<name> \(\w+ '[^']*'\)|))+$",
        RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: Timeout.Infinite)]
    private static partial Regex Attempt { get; }

    /// <summary>An error with the position of the present function's caller, or of a caller further up.</summary>
    public static ScriptError Of(string message, int level = 1)
    {
        var frames = Sandbox.Current.State.GetCallStackFrames();
        Budget.Current.ReserveText(message.Length);
        return new(PositionOf(frames, level) + message, LineOf(frames));
    }

    /// <summary>An error that is exactly this value.</summary>
    public static ScriptError With(LuaValue value) => new(value, LineOf(Sandbox.Current.State.GetCallStackFrames()));

    /// <summary>The body of a function that always fails.</summary>
    public static LuaValue Throw(string message) => throw Of(message);

    /// <summary>"attempt to index local 'x' (a nil value)". The name is empty if it is unknown.</summary>
    public static string Attempted(string verb, string name, string type) =>
        name.Length == 0 ? $"attempt to {verb} a {type} value" : $"attempt to {verb} {name} (a {type} value)";

    /// <summary>Translates whatever the virtual machine throws.</summary>
    public static ScriptError From(Exception exception)
    {
        var cause = exception.GetBaseException();
        if (cause is ScriptError known)
        {
            return known;
        }

        if (cause is OutOfMemoryException or (not LuaRuntimeException and { Message: "stack overflow" }))
        {
            // LimitRefusals looks for "memory" in this text: keep it (PinnedPhraseTests).
            return Budget.Current.Exceed(cause is OutOfMemoryException ? "the node has no memory for it" : Sandbox.TooDeep);
        }

        var frames = exception is LuaRuntimeException { LuaTraceback: { } trace } ? trace.StackFrames : [];
        var message = cause is LuaRuntimeException raised ? Reworded(raised.ErrorObject.ToString()) : cause.Message;
        return new(PositionOf(frames, 1) + message, LineOf(frames));
    }

    private static string Shortened(string text) => text[..Math.Min(text.Length, LongestReply)];

    /// <summary>Translates an "attempt to …" message of the virtual machine, LuaCSharp, to the wording of Lua 5.1.</summary>
    private static string Reworded(string message)
    {
        const int LongestReworded = 1000;
        if (message.Length > LongestReworded || Attempt.Match(message) is not { Success: true, Groups: var parts })
        {
            return message;
        }

        var verb = parts["verb"].Value;
        var types = parts["type"].Captures.Select(static type => type.Value.Split(' ')[^1]).ToArray();

        // The message may name both operands. Lua 5.1 names only the one that is at fault.
        // The right operand is at fault if the left one is a number, or if the left one is a string and the right one is neither.
        var isRightAtFault = types is ["number", _] or ["string", not ("number" or "string")];
        var culprit = isRightAtFault ? 1 : 0;
        var name = parts["name"].Captures[culprit].Value.Trim(' ', '(', ')');
        if (verb == "compare")
        {
            return $"attempt to compare {types[0]} with {types[^1]}";
        }

        var shownName = name.StartsWith("constant", StringComparison.Ordinal) ? "" : name;
        return Attempted(verb is "index" or "call" ? verb : "perform arithmetic on", shownName, types[culprit]);
    }

    private static string PositionOf(ReadOnlySpan<CallStackFrame> frames, int level) =>
        LineAt(frames, level) is { } at ? $"{frames[^(level + 1)].Function.Name}:{at}: " : "";

    private static int LineOf(ReadOnlySpan<CallStackFrame> frames)
    {
        for (var level = 1; level < frames.Length; level++)
        {
            if (LineAt(frames, level) is { } at)
            {
                return at;
            }
        }

        return 1;
    }

    /// <summary>
    /// The current line of the function that is <c>level</c> calls up the stack; null if there is no Lua function at that level.
    /// </summary>
    private static int? LineAt(ReadOnlySpan<CallStackFrame> frames, int level)
    {
        if (level <= 0 || level >= frames.Length || frames[^(level + 1)].Function is not LuaClosure { Proto: var code })
        {
            return null;
        }

        // A frame does not store its own position. The frame that it has called stores the instruction of that call.
        var instruction = frames[^level].CallerInstructionIndex;
        return code.LineInfo[Math.Clamp(instruction, 0, code.LineInfo.Length - 1)];
    }
}
