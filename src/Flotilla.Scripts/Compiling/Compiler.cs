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

    private static readonly string[] Tokens = ("and break do else elseif end false for function goto if in local nil not or repeat return "
        + "then true until while .. ... == >= <= ~= :: <eof> <number> <name> <string>").Split(' ');

    /// <summary>The end of the error for a text that would take too long to compile.</summary>
    public static string TooManyJumps { get; } = $"more than {MaxJumps} of the words 'and', 'or', 'elseif' and 'break'";

    /// <summary>Returns the code, or null and an error with its position.</summary>
    public static Prototype? Compile(string source, string name, out string error)
    {
        error = $"{name}:1: {TooManyJumps}";
        try
        {
            var translated = Translate(source, out var jumps);
            var code = jumps > MaxJumps ? null : LuaState.Create().Load(translated.AsSpan(), name).Proto;
            return code is null ? null : new Rewriter(code, source.Contains("__eq", StringComparison.Ordinal)).Rewrite();
        }
        catch (LuaCompileException e)
        {
            var near = e.NearToken is { Length: > 0 } token ? $" near '{token[..Math.Min(token.Length, 80)].Trim('\'')}'" : "";
            error = $"{name}:{e.Position.Line}: {Reworded(e.MainMessage)}{near}";
        }
        catch (Exception e)
        {
            error = $"{name}:1: {e.Message}";
        }

        return null;
    }

    public static int LongestConstant(Prototype code) => code.Constants.ToArray().Select(static value => value.AsString()?.Length ?? 0)
        .Concat(code.ChildPrototypes.ToArray().Select(LongestConstant)).Append(0).Max();

    /// <summary>About how many bytes the code takes, without its strings.</summary>
    public static int SizeOf(Prototype code) => 256 + (8 * code.Code.Length) + code.ChildPrototypes.ToArray().Sum(SizeOf)
        + (48 * (code.Constants.Length + code.LocalVariables.Length + code.UpValues.Length));

    /// <summary>
    /// Makes an error of LuaCSharp readable. It prints an expected token as the character whose code is 256 plus the token's index in
    /// <see cref="Tokens"/>.
    /// </summary>
    private static string Reworded(string message) => string.Concat(
        message.Replace("Go levels", "syntax levels", StringComparison.Ordinal)
            .Select(static character => Tokens.ElementAtOrDefault(character - 256) is { } token ? $"'{token}'" : $"{character}"));

    /// <summary>Rewrites Lua 5.1 source so that it means the same in Lua 5.2, and counts the words that compile to jumps.</summary>
    private static string Translate(ReadOnlySpan<char> source, out int jumps)
    {
        var translated = new StringBuilder(source.Length + 1);
        for (jumps = 0; !source.IsEmpty;)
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
        var start = source.StartsWith("--") ? 2 : 0;

        // A long string or a long comment opens with [[, [=[, [==[ and so on, and closes with as many equals signs.
        if (source[start..] is ['[', .. var rest] && rest.IndexOfAnyExcept('=') is >= 0 and var level && rest[level] == '[')
        {
            return source.IndexOf($"]{rest[..level]}]") is >= 0 and var end ? end + level + 2 : source.Length;
        }

        if (start > 0)
        {
            return source.IndexOfAny('\r', '\n') is >= 0 and var end ? end : source.Length;
        }

        var length = 0;
        while (length < source.Length && (char.IsAsciiLetterOrDigit(source[length]) || source[length] == '_'))
        {
            length++;
        }

        // LuaCSharp would read "1or" as a number and an "or", which would escape the count of jumps.
        return char.IsAsciiDigit(source[0]) && length > 1 && Numbers.Read(source, out _) < length
            ? throw new FormatException($"malformed number near '{source[..Math.Min(length, 80)]}'")
            : Math.Max(1, length);
    }
}
