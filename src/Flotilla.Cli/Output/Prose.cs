using System.Text;

namespace Flotilla.Cli.Output;

/// <summary>Text for people, whose lines break between words.</summary>
internal static class Prose
{
    /// <summary>Breaks lines that are longer than a width.</summary>
    /// <param name="text">The text. Its own line breaks stay.</param>
    /// <param name="width">The width in characters. A longer word stands on a line of its own.</param>
    /// <param name="indent">The number of spaces before all lines but the first.</param>
    public static string Wrap(string text, int width, int indent = 0)
    {
        var wrapped = new StringBuilder(text.Length + 16);
        var line = 0;
        foreach (var (i, paragraph) in text.Split('\n').Index())
        {
            if (i > 0)
            {
                wrapped.Append('\n');
                line = 0;
            }

            foreach (var (index, word) in paragraph.Split(' ').Index())
            {
                if (index > 0 && line + 1 + word.Length > width)
                {
                    wrapped.Append('\n').Append(' ', indent);
                    line = indent;
                }
                else if (index > 0)
                {
                    wrapped.Append(' ');
                    line++;
                }

                wrapped.Append(word);
                line += word.Length;
            }
        }

        return wrapped.ToString();
    }
}
