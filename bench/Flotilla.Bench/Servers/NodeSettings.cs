namespace Flotilla.Bench.Servers;

/// <summary>The flags and environment variables of a build's nodes, and whether they have TLS and access control.</summary>
internal sealed record NodeSettings(string[] Flags, string[] Variables, bool IsSecure)
{
    /// <summary>Combines lists of flags, <c>VARIABLE=VALUE</c> and <c>--secure</c>. A later flag replaces an earlier one.</summary>
    public static NodeSettings Merge(params string[][] lists)
    {
        var flags = new OrderedDictionary<string, List<string>>(StringComparer.Ordinal);
        var variables = new List<string>();
        foreach (var words in lists)
        {
            List<string>? flag = null;
            foreach (var word in words)
            {
                if (word.StartsWith("--", StringComparison.Ordinal))
                {
                    flag = [word];
                    flags[word.Split('=')[0]] = flag;
                }
                else if (word.Contains('=', StringComparison.Ordinal))
                {
                    variables.Add(word);
                }
                else if (flag is null or ["--secure"])
                {
                    throw new UsageException($"expected a node flag or VARIABLE=VALUE, but got '{word}'");
                }
                else
                {
                    flag.Add(word);
                }
            }
        }

        var isSecure = flags.Remove("--secure");
        return new NodeSettings([.. flags.Values.SelectMany(static flag => flag)], [.. variables], isSecure);
    }
}
