using System.Text.RegularExpressions;

namespace Flotilla.Cli.Flags;

/// <summary>The settings among the environment variables: <c>FLOTILLA_SOME_THING</c> for <c>--some-thing</c>.</summary>
internal sealed partial class Variables
{
    private const string Prefix = "FLOTILLA_";
    private readonly Dictionary<string, string> _values = new(StringComparer.Ordinal);

    /// <summary>Takes the settings from all variables of a process.</summary>
    public Variables(IEnumerable<KeyValuePair<string, string>> environment)
    {
        foreach (var (name, value) in environment)
        {
            if (name.StartsWith(Prefix, StringComparison.Ordinal) && value.Length > 0 && !IsSetByKubernetes(name, value))
            {
                _values[name] = Unquoted(value);
            }
        }
    }

    /// <summary>The text of a variable, or null.</summary>
    public string? Find(string name) => _values.GetValueOrDefault(name);

    /// <summary>The variables that match no setting, each with the setting that was probably intended, or null.</summary>
    /// <param name="known">The variables of all settings.</param>
    public IEnumerable<(string Name, string? Suggestion)> Unknown(IReadOnlyCollection<string> known) =>
        _values.Keys.Except(known, StringComparer.Ordinal).Order(StringComparer.Ordinal).Select(name => (name, SuggestionFor(name, known)));

    // For a service called "flotilla", Kubernetes sets FLOTILLA_PORT=tcp://10.0.0.1:8001 and the like in every container.
    private static bool IsSetByKubernetes(string name, string value) =>
        value.StartsWith("tcp://", StringComparison.Ordinal)
        || value.StartsWith("udp://", StringComparison.Ordinal)
        || KubernetesServiceVariable().IsMatch(name);

    // Names are compared without their common prefix, which would make all of them look similar.
    private static string? SuggestionFor(string name, IReadOnlyCollection<string> known)
    {
        var nearest = Suggestions.Nearest(name[Prefix.Length..], known.Select(static other => other[Prefix.Length..]));
        return nearest is null ? null : Prefix + nearest;
    }

    // Shells and systemd remove the quotes in an env file; `docker run --env-file` keeps them.
    private static string Unquoted(string value) => value switch
    {
        ['"', .. var inner, '"'] when !inner.Contains('"') => inner,
        ['\'', .. var inner, '\''] when !inner.Contains('\'') => inner,
        _ => value,
    };

    [GeneratedRegex(
        "_SERVICE_(HOST|PORT(_[A-Z0-9_]+)?)$|_PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?$",
        RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 1000)]
    private static partial Regex KubernetesServiceVariable();
}
