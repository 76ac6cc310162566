/** The default theme of VitePress, with system fonts, the colours of `shoal ui`, and tables that fit the screen. */
import DefaultTheme from 'vitepress/theme-without-fonts'
import './colors.css'
import './layout.css'

export default DefaultTheme
