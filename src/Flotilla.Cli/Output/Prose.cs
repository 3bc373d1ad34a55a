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
        var lineLength = 0;
        foreach (var (paragraphIndex, paragraph) in text.Split('\n').Index())
        {
            if (paragraphIndex > 0)
            {
                wrapped.Append('\n');
                lineLength = 0;
            }

            foreach (var (wordIndex, word) in paragraph.Split(' ').Index())
            {
                if (wordIndex > 0 && lineLength + 1 + word.Length > width)
                {
                    wrapped.Append('\n').Append(' ', indent);
                    lineLength = indent;
                }
                else if (wordIndex > 0)
                {
                    wrapped.Append(' ');
                    lineLength++;
                }

                wrapped.Append(word);
                lineLength += word.Length;
            }
        }

        return wrapped.ToString();
    }
}
