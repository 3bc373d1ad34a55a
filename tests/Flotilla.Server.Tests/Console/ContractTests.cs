using System.Reflection;
using System.Text.Json;
using System.Text.RegularExpressions;
using Flotilla.Server.Console;

namespace Flotilla.Server.Tests.Console;

/// <summary>console/src/contract.ts describes the documents as the page gets them: the same fields, of the same kinds.</summary>
public sealed partial class ContractTests
{
    private static readonly NullabilityInfoContext Nullability = new();

    private readonly Dictionary<string, string> _interfaces;
    private readonly List<string> _wrong = [];

    public ContractTests()
    {
        var file = Path.Combine(AppContext.BaseDirectory, "../../../../../console/src/contract.ts");
        var text = Comment().Replace(File.ReadAllText(file), "");
        _interfaces = Interface().Matches(text).ToDictionary(
            static match => match.Groups["name"].Value, match => BracedAt(text, match.Index + match.Length - 1), StringComparer.Ordinal);
    }

    [GeneratedRegex(@"/\*.*?\*/|//[^\n]*", RegexOptions.Singleline, 60_000)]
    private static partial Regex Comment();

    [GeneratedRegex(@"export interface (?<name>\w+) \{", RegexOptions.ExplicitCapture, 60_000)]
    private static partial Regex Interface();

    [GeneratedRegex(@"\G\s*(?<name>\w+)(?<optional>\??):\s*", RegexOptions.ExplicitCapture, 60_000)]
    private static partial Regex Field();

    [Fact]
    public void Each_document_has_the_fields_that_the_page_reads()
    {
        Compare("Hello", typeof(HelloSection), "hello");
        Compare("Cluster", typeof(ClusterSection), "cluster");
        Compare("Ring", typeof(RingSection), "ring");
        Compare("Replica", typeof(ReplicaPart), "replicas");
        Compare("Numbers", typeof(NumbersSection), "numbers");
        Compare("Incident", typeof(IncidentPart), "timeline");
        Compare("KeyLocation", typeof(KeyLocation), "key");
        Compare("Preview", typeof(PreviewPart), "preview");
        Compare("ModeChoice", typeof(ModeChoice), "modes");
        Assert.Empty(_wrong);
    }

    /// <summary>What stands between a brace and the one that closes it.</summary>
    private static string BracedAt(string text, int open)
    {
        var depth = 0;
        for (var at = open; ; at++)
        {
            depth += text[at] switch { '{' => 1, '}' => -1, _ => 0 };
            if (depth == 0)
            {
                return text[(open + 1)..at];
            }
        }
    }

    private static Dictionary<string, string> FieldsOf(string body)
    {
        var fields = new Dictionary<string, string>(StringComparer.Ordinal);
        for (var at = 0; Field().Match(body, at) is { Success: true } field;)
        {
            // The type ends at the first semicolon outside of braces; the last field of a short type has none.
            var (begin, depth) = (field.Index + field.Length, 0);
            for (at = begin; at < body.Length && (body[at] != ';' || depth > 0); at++)
            {
                depth += body[at] switch { '{' => 1, '}' => -1, _ => 0 };
            }

            fields.Add(field.Groups["name"].Value, body[begin..at].Trim() + (field.Groups["optional"].Length > 0 ? " | null" : ""));
            at++;
            if (at >= body.Length)
            {
                break;
            }
        }

        return fields;
    }

    private void Compare(string type, Type document, string path)
    {
        if (type.EndsWith("[]", StringComparison.Ordinal))
        {
            var element = document.GetGenericArguments() is [var only] ? only : null;
            Check(element is not null, $"{path}: {type} is no {document}");
            Compare(type[..^2], element ?? document, path);
        }
        else if (type.StartsWith("Record<string, ", StringComparison.Ordinal))
        {
            Compare(type["Record<string, ".Length..^1], document.GetGenericArguments()[^1], path);
        }
        else if (type.StartsWith('{') || _interfaces.ContainsKey(type))
        {
            var fields = FieldsOf(type.StartsWith('{') ? type[1..^1] : _interfaces[type]);
            var members = document.GetProperties()
                .ToDictionary(static member => JsonNamingPolicy.CamelCase.ConvertName(member.Name), StringComparer.Ordinal);
            foreach (var name in fields.Keys.Union(members.Keys, StringComparer.Ordinal))
            {
                Check(fields.ContainsKey(name) && members.ContainsKey(name), $"{path}.{name} is only on one side");
            }

            foreach (var (name, field) in fields.Where(field => members.ContainsKey(field.Key)))
            {
                var isNullable = field.EndsWith(" | null", StringComparison.Ordinal);
                Check(
                    isNullable == (Nullability.Create(members[name]).ReadState == NullabilityState.Nullable),
                    $"{path}.{name} may be null only on one side");
                var memberType = members[name].PropertyType;
                Compare(
                    isNullable ? field[..^" | null".Length] : field,
                    Nullable.GetUnderlyingType(memberType) ?? memberType,
                    $"{path}.{name}");
            }
        }
        else
        {
            var expected = type is "number" or "boolean" ? type : "string";
            var actual = document == typeof(string) ? "string"
                : document == typeof(bool) ? "boolean"
                : document.IsPrimitive ? "number" : "object";
            Check(expected == actual, $"{path}: {type} is no {document}");
        }
    }

    private void Check(bool isRight, string otherwise)
    {
        if (!isRight)
        {
            _wrong.Add(otherwise);
        }
    }
}
