using System.Text;
using Lua.Runtime;

namespace Flotilla.Scripts.Compiling;

/// <summary>
/// Compiles Lua 5.1, the language of Redis scripts, with the library LuaCSharp, which implements Lua 5.2. The source is first translated
/// where the two versions differ, and the compiled instructions are then patched by the <see cref="Rewriter"/>. Bytecode is never accepted
/// as input.
/// </summary>
internal static class Compiler
{
    /// <summary>The suffix that is appended, during compilation, to names that only Lua 5.2 reserves.</summary>
    public const string NameSuffix = "__of_Lua_5_1";

    /// <summary>The most jumps (and, or, elseif, break) in a script. Compile time is quadratic in the length of a chain of them.</summary>
    private const int MaxJumps = 4000;

    private const int MaxQuotedLength = 80;

    /// <summary>The end of the error for a text that would take too long to compile.</summary>
    public static string TooManyJumps { get; } = $"more than {MaxJumps} of the words 'and', 'or', 'elseif' and 'break'";

    /// <summary>Returns the code, or null and an error with its position.</summary>
    public static Prototype? Compile(string source, string name, out string error)
    {
        error = $"{name}:1: {TooManyJumps}";
        try
        {
            var translated = Translate(source, out var jumps);
            if (jumps > MaxJumps)
            {
                return null; // The error is already set.
            }

            var code = LuaState.Create().Load(translated.AsSpan(), name).Proto;
            return new Rewriter(code, definesEquality: source.Contains("__eq", StringComparison.Ordinal)).Rewrite();
        }
        catch (LuaCompileException e)
        {
            var near = e.NearToken is { Length: > 0 } token ? $" near '{token[..Math.Min(token.Length, MaxQuotedLength)].Trim('\'')}'" : "";
            error = $"{name}:{e.Position.Line}: {Reworded(e.MainMessage)}{near}";
        }
        catch (Exception e)
        {
            error = $"{name}:1: {e.Message}";
        }

        return null;
    }

    /// <summary>The length of the longest string constant in a function and its nested functions; 0 if there is none.</summary>
    public static int LongestConstant(Prototype code)
    {
        var ownLengths = code.Constants.ToArray().Select(static value => value.AsString()?.Length ?? 0);
        var nestedLengths = code.ChildPrototypes.ToArray().Select(LongestConstant);
        return ownLengths.Concat(nestedLengths).Append(0).Max();
    }

    /// <summary>About how many bytes a function and its nested functions take, without their strings.</summary>
    public static int SizeOf(Prototype code)
    {
        const int BytesPerFunction = 256, BytesPerInstruction = 8, BytesPerSymbol = 48;
        var symbols = code.Constants.Length + code.LocalVariables.Length + code.UpValues.Length;
        var ownBytes = BytesPerFunction + (BytesPerInstruction * code.Code.Length) + (BytesPerSymbol * symbols);
        return ownBytes + code.ChildPrototypes.ToArray().Sum(SizeOf);
    }

    /// <summary>Words an error of LuaCSharp as Lua 5.1 does, which puts every expected token in quotes.</summary>
    private static string Reworded(string message) => message
        .Replace("Go levels", "syntax levels", StringComparison.Ordinal)
        .Replace("<name> expected", "'<name>' expected", StringComparison.Ordinal)
        .Replace("<eof> expected", "'<eof>' expected", StringComparison.Ordinal);

    /// <summary>Rewrites Lua 5.1 source so that it means the same in Lua 5.2, and counts the words that compile to jumps.</summary>
    private static string Translate(ReadOnlySpan<char> source, out int jumps)
    {
        var translated = new StringBuilder(source.Length + 1);
        jumps = 0;
        while (!source.IsEmpty)
        {
            if (source[0] is '"' or '\'')
            {
                source = source[TranslateString(source, translated)..];
                continue;
            }

            var token = source[..TokenLength(source)];
            jumps += token is "and" or "or" or "elseif" or "break" ? 1 : 0;
            translated.Append(token).Append(token switch
            {
                "goto" or "_ENV" => NameSuffix,
                ":" => " ", // Lua 5.1 has no ::labels::, so two colons must not form one token.
                _ => "",
            });
            source = source[token.Length..];
        }

        return translated.Append(' ').ToString();
    }

    /// <summary>
    /// Copies a quoted string, and returns its length in the source. Drops the backslash of an unknown escape, because in Lua 5.1 that
    /// escape means the character itself.
    /// </summary>
    private static int TranslateString(ReadOnlySpan<char> source, StringBuilder translated)
    {
        translated.Append(source[0]);
        for (var at = 1; at < source.Length; at++)
        {
            var isEscape = source[at] == '\\' && at + 1 < source.Length;
            at += isEscape ? 1 : 0;
            var isKnown = isEscape && "abfnrtv\\\"'\r\n0123456789".Contains(source[at], StringComparison.Ordinal);
            translated.Append(isKnown ? "\\" : "").Append(source[at]);
            if (!isEscape && source[at] == source[0])
            {
                return at + 1;
            }
        }

        return source.Length;
    }

    // The length of a comment, a long string or a name. Anything else is handled character by character.
    private static int TokenLength(ReadOnlySpan<char> source)
    {
        var isComment = source.StartsWith("--");

        // A long string or a long comment opens with [[, [=[, [==[ and so on, and closes with as many equals signs.
        if (source[(isComment ? 2 : 0)..] is ['[', .. var afterBracket])
        {
            var equalsSigns = afterBracket.IndexOfAnyExcept('=');
            if (equalsSigns >= 0 && afterBracket[equalsSigns] == '[')
            {
                var closing = $"]{afterBracket[..equalsSigns]}]";
                var closingAt = source.IndexOf(closing);
                return closingAt >= 0 ? closingAt + closing.Length : source.Length;
            }
        }

        if (isComment)
        {
            var lineEnd = source.IndexOfAny('\r', '\n');
            return lineEnd >= 0 ? lineEnd : source.Length;
        }

        var length = 0;
        while (length < source.Length && (char.IsAsciiLetterOrDigit(source[length]) || source[length] == '_'))
        {
            length++;
        }

        // LuaCSharp would read "1or" as a number and an "or", which would escape the count of jumps.
        if (char.IsAsciiDigit(source[0]) && length > 1 && Numbers.Read(source, out _) < length)
        {
            throw new FormatException($"malformed number near '{source[..Math.Min(length, MaxQuotedLength)]}'");
        }

        return Math.Max(1, length);
    }
}
