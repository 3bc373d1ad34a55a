namespace Flotilla.Bench.Servers;

/// <summary>One of the systems that a run compares.</summary>
/// <param name="Name">Its name in the tables.</param>
/// <param name="Source">A peer's name, a folder or a commit.</param>
/// <param name="Words">A build's own <see cref="NodeSettings"/>.</param>
internal sealed record Target(string Name, string Source, string[] Words)
{
    public bool IsPeer => Source is Peers.Redis or Peers.Garnet or Peers.Etcd;

    public static string[] Split(string words) => words.Split(' ', StringSplitOptions.RemoveEmptyEntries);

    public static Target Parse(string text)
    {
        var words = Directory.Exists(text) ? [text] : Split(text);
        if (words.Length == 0)
        {
            throw new UsageException("a target is empty");
        }

        var target = new Target(text, words[0], words[1..]);
        return target.IsPeer && words.Length > 1 ? throw new UsageException($"'{text}': only builds take flags") : target;
    }
}
